import { LRUCache } from 'lru-cache'
import type { BlobName } from '../core/lookup.ts'
import type { PeerId } from '../core/peer-id.ts'
import type { Clock, Metrics } from '../core/ports.ts'
import type { BlobAccess } from '../upstream/registry-client.ts'
import { sourcePolicy } from './ranking/policy.ts'
import type { Sources } from './ranking/sources.ts'
import type { RateService } from './rates/service.ts'

const maxEntries = 256

export interface FallbackOptions {
  readonly sources: Sources
  readonly rates: Pick<RateService, 'askHolder'>
  /** Resolves within a few seconds. */
  readonly isReachable: (registry: string) => Promise<boolean>
  /** Requests a blob's first byte without credentials. Never rejects. */
  readonly checkAccess: (blob: BlobName) => Promise<BlobAccess>
  readonly clock: Clock
  readonly metrics: Metrics
}

/** Finds out whether the registry can replace peers. The last usable source is never removed. */
export class Fallback {
  readonly #options: FallbackOptions
  readonly #checks = new Map<string, Promise<void>>()
  /** The holders' recent responses to the question whether they have imported a blob. */
  readonly #imports = new LRUCache<string, { isImported: Promise<boolean>; atMs: number }>({
    max: maxEntries,
  })

  constructor(options: FallbackOptions) {
    this.#options = options
  }

  /** Whether containerd may be sent to the registry for a blob that a slow peer delivers. */
  async mayTry(blob: BlobName, peerId: PeerId, isLeader: boolean): Promise<boolean> {
    const repository = this.#options.sources.registries.repository(blob)
    const [isImported] = await Promise.all([!isLeader && this.#isImported(blob, peerId), this.#check(blob)])
    const access = repository.access(this.#nowMs)
    if (access === 'denied') return !isImported || repository.isResolvedUpstream
    // Containerd may reach the registry through a proxy that Starling does not know.
    const isProven =
      isLeader && repository.isResolvedUpstream && repository.penalty.cause(this.#nowMs) === undefined
    return access === 'serves' || isProven
  }

  /** Whether the registry is preferred to peers that have a severe penalty. It does not wait for a check. */
  async replaces(blob: BlobName, peers: readonly PeerId[]): Promise<boolean> {
    const { peers: records, registries } = this.#options.sources
    if (peers.every((peerId) => records.penaltyOf(peerId, this.#nowMs)?.cause === 'unresponsive'))
      return this.isUp(blob, peers)
    const repository = registries.repository(blob)
    const access = repository.access(this.#nowMs)
    void this.#check(blob)
    return access === 'serves' || (access === 'denied' && !(await this.#isKnownImport(blob, peers)))
  }

  /** Whether the registry can replace peers that do not respond. */
  async isUp(blob: BlobName, peers: readonly PeerId[]): Promise<boolean> {
    const { peers: records, registries } = this.#options.sources
    const repository = registries.repository(blob)
    const deliveredAtMs = registries.deliveredAtMs.get(blob.registry) ?? Number.NEGATIVE_INFINITY
    const failsSinceMs = (peerId: PeerId) =>
      records.find(peerId)?.silence?.firstMs ?? records.penaltyOf(peerId, this.#nowMs)?.sinceMs ?? this.#nowMs
    if (peers.every((peerId) => deliveredAtMs > failsSinceMs(peerId))) return true
    if (repository.access(this.#nowMs) === 'absent') return false
    if (await this.#options.isReachable(blob.registry)) return true
    // Otherwise each layer would wait for the probe's timeout.
    repository.checked({ access: 'absent', durationMs: 0 }, this.#nowMs)
    return false
  }

  /** Updates the access to a blob's repository, unless it is known. */
  async #check(blob: BlobName): Promise<void> {
    const { sources, checkAccess, metrics } = this.#options
    const record = sources.registries.repository(blob)
    if (record.access(this.#nowMs) !== undefined) return
    const name = `${blob.registry}/${blob.repository}`
    const { registry, repository, digest } = blob
    const check =
      this.#checks.get(name) ??
      checkAccess({ registry, repository, digest }).then((result) => {
        this.#checks.delete(name)
        record.checked(result, this.#nowMs)
        metrics.count('starling_registry_measurements_total', { access: result.access })
      })
    this.#checks.set(name, check)
    await check
  }

  #isImported(blob: BlobName, holder: PeerId): Promise<boolean> {
    const key = importKey(blob, holder)
    const known = this.#imports.get(key)
    if (known !== undefined && this.#nowMs - known.atMs < sourcePolicy.accessMs) return known.isImported
    const isImported = this.#options.rates.askHolder(holder, blob)
    this.#imports.set(key, { isImported, atMs: this.#nowMs })
    return isImported
  }

  async #isKnownImport(blob: BlobName, holders: readonly PeerId[]): Promise<boolean> {
    if (this.#options.sources.registries.repository(blob).isResolvedUpstream) return false
    return (await Promise.all(holders.slice(0, 1).map((holder) => this.#isImported(blob, holder)))).includes(
      true,
    )
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs()
  }
}

const importKey = ({ registry, repository }: BlobName, holder: PeerId) =>
  `${holder} ${registry}/${repository}`
