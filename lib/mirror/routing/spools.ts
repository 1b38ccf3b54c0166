import type { ListedDownload } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Metrics, Service } from '../../base/core/ports.ts'
import { createSpool, SpoolState } from '../../base/core/spool.ts'
import { defaultFlightSettings } from '../flights/planner/settings.ts'
import type { FlightsService } from '../flights/service.ts'
import type { Pull } from './ranking/pulls.ts'

const sweepMs = 1000
/** A writer without a heartbeat for this many sweeps has crashed, or its disk hangs. */
const maxSilentSweeps = 3

export interface SpoolFile {
  readonly path: string
  /** Deletes the file. Never throws. */
  close(): void
}

export interface SpoolsOptions {
  /** Undefined unless the disk can spare `neededBytes`. Never rejects. */
  readonly createFile: (neededBytes: number) => Promise<SpoolFile | undefined>
  readonly flights: () => Pick<FlightsService, 'list' | 'serves' | 'abandon'>
  readonly hasLocal: (registry: string, digest: Digest) => boolean
  readonly clock: Clock
  readonly metrics: Metrics
}

interface SpoolEntry {
  readonly pull: Pull
  readonly state: SpoolState
  readonly file: SpoolFile
  readonly peers: Set<PeerId>
  heartbeats: number
  silentSweeps: number
}

/** Owns this node's spools, and deletes each one once containerd has stored or cancelled its layer. */
export class Spools implements Service {
  readonly #options: SpoolsOptions
  readonly #entries = new Map<Digest, SpoolEntry>()
  #timer: NodeJS.Timeout | undefined
  #isStopped = false

  constructor(options: SpoolsOptions) {
    this.#options = options
  }

  all(): SpoolState[] {
    return [...this.#entries.values()].map(({ state }) => state)
  }

  get(digest: Digest): SpoolState | undefined {
    return this.#entries.get(digest)?.state
  }

  /** The repository for which a blob is read ahead. */
  imageOf(digest: Digest): Pull['name'] | undefined {
    return this.#entries.get(digest)?.pull.name
  }

  /** The peers that have filled a spool. */
  peersOf(digest: Digest): Set<PeerId> {
    return this.#entries.get(digest)?.peers ?? new Set()
  }

  /** The spool whose data a peer has served under this very name, and so has authorized for it. */
  named({ registry, repository, digest }: BlobName): SpoolState | undefined {
    const { pull, state } = this.#entries.get(digest) ?? {}
    return pull?.name.registry === registry && pull.name.repository === repository ? state : undefined
  }

  /** Undefined if the disk lacks the space. */
  async create(pull: Pull, download: ListedDownload, neededBytes: number): Promise<SpoolState | undefined> {
    const { digest, sizeBytes, reachedBytes: start } = download
    const file = await this.#options.createFile(neededBytes)
    if (file === undefined || this.#isStopped) return void file?.close()
    const state = new SpoolState(createSpool({ digest, sizeBytes, start, path: file.path }))
    this.#entries.set(digest, { pull, state, file, peers: new Set(), heartbeats: 0, silentSweeps: 0 })
    this.#arm()
    return state
  }

  /** @param keepsRole a direct transfer takes over this node's place in the blob's flight */
  drop(digest: Digest, keepsRole = false): void {
    const entry = this.#entries.get(digest)
    if (entry === undefined) return
    const { pull, state, file } = entry
    this.#entries.delete(digest)
    // Readers check this after opening the path, which may name another file once this one is closed.
    state.drop()
    file.close()
    this.#options.metrics.count('starling_read_ahead_bytes_total', {}, state.end - state.spool.start)
    if (!keepsRole) this.#options.flights().abandon({ registry: pull.name.registry, digest })
  }

  async start(): Promise<void> {}

  async stop(): Promise<void> {
    this.#isStopped = true
    clearTimeout(this.#timer)
    for (const digest of this.#entries.keys()) this.drop(digest)
  }

  #arm(): void {
    if (this.#entries.size === 0) return
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined
      void this.#sweep()
      this.#arm()
    }, sweepMs).unref()
  }

  async #sweep(): Promise<void> {
    const { flights, hasLocal, clock } = this.#options
    const unwatched: SpoolState[] = []
    for (const [digest, entry] of this.#entries) {
      const { pull, state } = entry
      const key = { registry: pull.name.registry, digest }
      entry.silentSweeps =
        !state.isComplete && state.heartbeats === entry.heartbeats ? entry.silentSweeps + 1 : 0
      entry.heartbeats = state.heartbeats
      const isSilent = entry.silentSweeps >= maxSilentSweeps
      const isBroken = state.isDropped || state.phase === 'corrupt' || (state.isGrowing && isSilent)
      pull.hasSpoolFailed ||= isBroken || state.phase === 'failed' || state.phase === 'slow'
      // A containerd that has crashed leaves its downloads in place.
      const isOrphaned = clock.monotonicMs() - pull.activeMs >= defaultFlightSettings.ceilingMs
      // A full disk needs the space, whereas the data on a slow one need not cross the network again.
      if (isBroken || state.phase === 'failed' || isOrphaned || hasLocal(key.registry, digest))
        this.drop(digest)
      else if (!flights().serves(key)) unwatched.push(state)
      else if (isSilent) flights().abandon(key)
    }
    // A role ends with its download, so only spools without one need the list.
    const listed = unwatched.length > 0 ? await flights().list() : []
    for (const state of unwatched) {
      const { digest } = state.spool
      if (this.get(digest) === state && !listed.some((one) => one.digest === digest)) this.drop(digest)
    }
  }
}
