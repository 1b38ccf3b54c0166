import { LRUCache } from 'lru-cache'
import type { StoreChange } from '../core/content-store.ts'
import type { Digest } from '../core/digest.ts'
import type { LookupAnswer, LookupQuery, SlowTransfer, TransferReport } from '../core/lookup.ts'
import type { PeerId } from '../core/peer-id.ts'
import type { Clock } from '../core/ports.ts'
import { within } from '../system/within.ts'
import { probeValidMs, type UpstreamReach } from '../upstream/upstream-reach.ts'
import { type Degradation, DegradedPeers } from './ranking/degraded-peers.ts'
import { RegistryRates } from './ranking/registry-rates.ts'

/** Even a slow holder serves a manifest or config of this size quickly. */
const smallBlobBytes = 32 * 2 ** 10
const probeTimeoutMs = 3000
/** An unreachable registry is not probed again for this long, or each layer would wait for the probe's timeout. */
const unreachableMs = 30_000
/** A request that is repeated after at least this long belongs to a retry of the pull. */
const retryGapMs = 1000
/** After a registry failed to serve a repository, slow holders serve it for this long. Longer than the kubelet's backoff. */
const failureMs = 600_000
const maxEntries = 1024

/**
 * Decides, for all threads of a node, when containerd is better off at the registry than with slow or unresponsive holders.
 * Degraded holders are skipped only while the registry is reachable, so an air-gapped cluster keeps using them.
 */
export class RegistryFallback {
  readonly #upstream: Pick<UpstreamReach, 'isReachable'>
  readonly #clock: Clock
  readonly #linkDownSinceMs: () => number | undefined
  readonly #peers = new DegradedPeers()
  readonly #rates = new RegistryRates()
  /** When a blob was left to the registry because its holders are slow. Removed when the blob arrives. */
  readonly #divertedAtMs = new LRUCache<Digest, number>({ max: maxEntries })
  /** Keyed by `registry` or `registry/repository`. */
  readonly #unusableUntilMs = new LRUCache<string, number>({ max: maxEntries })
  /** The start of the last link outage during which each registry was still reachable. */
  readonly #reachedDuringOutage = new LRUCache<string, number>({ max: maxEntries })

  /** @param linkDownSinceMs returns when this node's link went down, or undefined once it is usable again */
  constructor(
    upstream: Pick<UpstreamReach, 'isReachable'>,
    clock: Clock,
    linkDownSinceMs: () => number | undefined = () => undefined,
  ) {
    this.#upstream = upstream
    this.#clock = clock
    this.#linkDownSinceMs = linkDownSinceMs
  }

  /** Whether the link went down and no probe has reached the registry since, for example through a second interface. */
  isOffline(registry: string): boolean {
    const sinceMs = this.#linkDownSinceMs()
    if (sinceMs === undefined || this.#reachedDuringOutage.get(registry) === sinceMs) return false
    // An earlier probe could return a cached result from before the outage.
    if (this.#clock.monotonicMs() - sinceMs < probeValidMs) return true
    void this.#upstream.isReachable(registry).then((isReachable) => {
      if (isReachable) this.#reachedDuringOutage.set(registry, sinceMs)
    })
    return true
  }

  learn(report: TransferReport): void {
    this.#peers.learn(report, this.#clock.monotonicMs())
  }

  /** Membership reports the peer alive again. */
  reconsider(peerId: PeerId): void {
    this.#peers.recovered(peerId)
  }

  degrade(peerId: PeerId, cause: Degradation): void {
    this.#peers.degrade(peerId, cause, this.#clock.monotonicMs())
  }

  isDegraded(peerId: PeerId): boolean {
    return this.#peers.causeOf(peerId, this.#clock.monotonicMs()) !== undefined
  }

  /** Whether a running transfer should abandon its holder. If so, later lookups skip that holder too. */
  async shouldFallBack(transfer: SlowTransfer): Promise<boolean> {
    const { peerId, registry, repository, digest, bytesPerSecond, willResume } = transfer
    const isTooSlow =
      bytesPerSecond === undefined ? this.isDegraded(peerId) : this.#rates.isFaster(registry, bytesPerSecond)
    if (!isTooSlow) return false
    if (this.#isUnusable(`${registry}/${repository}`) || !(await this.#isReachable(registry))) return false
    const nowMs = this.#clock.monotonicMs()
    this.#peers.degrade(peerId, 'slow', nowMs)
    if (!willResume) this.#divertedAtMs.set(digest, nowMs)
    return true
  }

  /**
   * Marks the degraded candidates of a catalog answer, or turns it into a miss if all are degraded and the registry can take over.
   * `share` then adds shared downloads, so that nodes that skip the same holder still fetch one copy.
   */
  async route(
    query: LookupQuery,
    answer: LookupAnswer,
    share: (answer: LookupAnswer) => Promise<LookupAnswer>,
  ): Promise<LookupAnswer> {
    const { target, claim, fromPeer } = query
    const { registry } = answer
    if (fromPeer || registry === undefined) return share(answer)
    const digest = claim !== undefined && target.kind === 'digest' ? target.digest : undefined
    if (digest !== undefined) this.#detectRetry(`${registry}/${target.repository}`, digest)
    const routed = await share(await this.#skipDegraded(query, answer))
    if (digest === undefined || (routed.found && routed.flight === 'requeue')) return routed
    const nowMs = this.#clock.monotonicMs()
    if (routed.found) this.#rates.exclude(registry, digest, nowMs)
    else {
      this.#rates.started(registry, digest, claim?.sizeBytes ?? 0, nowMs)
      if (answer.found && claim?.lost.length === 0) this.#divertedAtMs.set(digest, nowMs)
    }
    return routed
  }

  storeChanged(change: StoreChange): void {
    const blobs = 'blobs' in change ? change.blobs : 'blob' in change ? [change.blob] : []
    const nowMs = this.#clock.monotonicMs()
    for (const { digest } of blobs) {
      this.#rates.stored(digest, nowMs)
      this.#divertedAtMs.delete(digest)
    }
  }

  /** A reachable registry can still lack an imported image or refuse the pull. Containerd then requests the blob here again. */
  #detectRetry(repository: string, digest: Digest): void {
    const nowMs = this.#clock.monotonicMs()
    const ageMs = nowMs - (this.#divertedAtMs.get(digest) ?? nowMs)
    if (ageMs >= retryGapMs && ageMs < failureMs) this.#unusableUntilMs.set(repository, nowMs + failureMs)
  }

  async #skipDegraded({ target, claim }: LookupQuery, answer: LookupAnswer): Promise<LookupAnswer> {
    if (!answer.found) return answer
    const { registry, digest, candidates } = answer
    const causes = candidates.map(({ peer }) => this.#peers.causeOf(peer.peerId, this.#clock.monotonicMs()))
    if (causes.every((cause) => cause === undefined)) return answer
    const isSmall = claim === undefined || (claim.sizeBytes ?? Number.POSITIVE_INFINITY) <= smallBlobBytes
    const needsPeers =
      answer.local ||
      causes.some((cause) => cause === undefined || (cause === 'slow' && isSmall)) ||
      this.#isUnusable(`${registry}/${target.repository}`) ||
      !(await this.#isReachable(registry))
    if (needsPeers) {
      const marked = candidates.map((one, index) => (causes[index] ? { ...one, degraded: true } : one))
      return { ...answer, candidates: marked }
    }
    const names = candidates.map(({ peer }, index) => `${peer.name} is ${causes[index]}`).join(', ')
    const detail = `falling back to ${registry} for ${digest}: ${names}`
    return { found: false, registry, miss: 'no-holder', detail }
  }

  async #isReachable(registry: string): Promise<boolean> {
    if (this.#isUnusable(registry)) return false
    const isReachable = await within(probeTimeoutMs, this.#upstream.isReachable(registry)).catch(() => false)
    if (!isReachable) this.#unusableUntilMs.set(registry, this.#clock.monotonicMs() + unreachableMs)
    return isReachable
  }

  #isUnusable(key: string): boolean {
    return this.#clock.monotonicMs() < (this.#unusableUntilMs.get(key) ?? 0)
  }
}
