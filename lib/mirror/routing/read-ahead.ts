// Each containerd fills its download slots in another order, so a follower's slots may wait for layers that its parent has
// not begun, while the parent has others. The follower therefore receives its queued layers into spools, passes them on, and
// serves them when containerd asks. All layers of a rollout then flow through chains, in which each node uploads one copy.

import type { Digest } from '../../base/core/digest.ts'
import {
  type BlobName,
  type Claim,
  type FoundDownload,
  type FoundSpool,
  ingestStepBytes,
  progressIntervalMs,
  type TransferDecision,
  type TransferProgress,
  type TransferReport,
} from '../../base/core/lookup.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger } from '../../base/core/ports.ts'
import type { Spool, SpoolState } from '../../base/core/spool.ts'
import type { Pull } from './ranking/pulls.ts'
import type { SpoolFacts } from './ranking/rules.ts'
import type { Sources } from './ranking/sources.ts'
import { Spools, type SpoolsOptions } from './spools.ts'

/** Limits on the concurrent transfers and the open files. */
const maxTransfers = 16
const maxSpools = 128
/** A layer without a request or a progress report for this long is waiting in containerd's queue. */
const queuedAfterMs = 3 * progressIntervalMs

export interface ReadAheadOptions extends SpoolsOptions {
  readonly sources: Sources
  readonly log: Logger
  readonly nameOf: (peerId: PeerId) => string | undefined
  /** The limit on all spools together. */
  readonly maxBytes: () => number
}

/** Decides which layers are read ahead, and which requests are served from their spools. */
export class ReadAhead {
  readonly spools: Spools
  readonly #options: ReadAheadOptions
  #isPlanning = false

  constructor(options: ReadAheadOptions) {
    this.#options = options
    this.spools = new Spools(options)
  }

  /** Whether a report's spool has been dropped. Its worker is about to cancel it, and a direct transfer may have its role now. */
  isStale(progress: TransferProgress): boolean {
    return progress.isSpooled === true && this.spools.named(progress) === undefined
  }

  /** Records a transfer's progress. Returns it as containerd sees it, and the facts for the rules. */
  observe(progress: TransferProgress): { readonly progress: TransferProgress; readonly facts: SpoolFacts } {
    const state = progress.isSpooled ? this.spools.named(progress) : undefined
    if (state !== undefined && progress.bytes > 0) this.spools.peersOf(progress.digest).add(progress.peerId)
    return {
      progress: state
        ? { ...progress, startOffset: state.spool.start, isAhead: !state.isAttached }
        : progress,
      facts: {
        isDiskBound: this.#isDiskBound(this.#options.sources.pulls.of(progress)),
        isReadAheadDue: () => this.#isDue(progress),
      },
    }
  }

  /** Performs the part of a decision that concerns spools. */
  enforce(progress: TransferProgress, decision: TransferDecision): void {
    const { sources } = this.#options
    const { action } = decision
    const state = this.spools.named(progress)
    if ('readsAhead' in decision) sources.pulls.of(progress).plannedMs = this.#nowMs
    if (this.isStale(progress)) return
    if (action === 'detach' && state !== undefined) state.isAttached = false
    if (action === 'detach' || (action === 'release' && progress.hasResponded)) sources.requeued(progress)
  }

  finished({ peerId, bytes, outcome, rest }: TransferReport): void {
    if (rest === undefined || bytes === 0) return
    const { digest, isPartial } = rest
    this.spools.peersOf(digest).add(peerId)
    if (outcome !== 'complete' || isPartial || this.spools.get(digest)?.isAttached === false) return
    // The time for a small blob shows latency, not the disk's rate.
    for (const pull of bytes < ingestStepBytes ? [] : this.#options.sources.pulls.active(this.#nowMs))
      if (pull.activeBlobs.has(digest)) this.#delivered(pull, digest)
  }

  /** Serves a request of containerd from its spool. A spool that cannot serve it makes way for a direct transfer. */
  attach(
    blob: BlobName,
    { offset = 0, canRequeue, isManifest, lost }: Claim,
    isHeld: boolean,
  ): FoundSpool | undefined {
    const { digest } = blob
    if (canRequeue !== true || isManifest) return undefined
    const state = lost.length > 0 ? undefined : this.spools.named(blob)
    const isUsable = state !== undefined && !state.isDropped && offset >= state.spool.start
    // A holder's data reaches the spool only once it is verified, and a new transfer would fetch it again.
    const isArriving = isHeld && state?.isGrowing === true && offset === state.end
    if (!isUsable || !(isArriving || offset < state.releasedEnd(!state.isGrowing)))
      return void this.spools.drop(digest, state !== undefined && state.end <= offset)
    state.isAttached = true
    if (state.isComplete) this.#delivered(this.#options.sources.pulls.of(blob), digest)
    return this.#found(blob, state)
  }

  /** A peer reads this node's download of a blob. */
  followed(blob: BlobName): Pick<FoundDownload, 'spool' | 'isRelayed'> {
    const { own, pulls } = this.#options.sources
    const state = this.spools.get(blob.digest)
    if (state?.isGrowing || state?.isComplete) return { spool: state.spool, isRelayed: true }
    const isRelayed = !own.has(blob.digest)
    if (isRelayed) pulls.of(blob).isShared = true
    return { spool: undefined, isRelayed }
  }

  /** The spool that a peer may read under this name. */
  offer(blob: BlobName): FoundSpool | undefined {
    const state = this.spools.named(blob)
    return state?.isGrowing || state?.isComplete ? this.#found(blob, state) : undefined
  }

  #found({ registry, digest }: BlobName, { spool }: SpoolState): FoundSpool {
    const peers = [...this.spools.peersOf(digest)].flatMap((peerId) => this.#options.nameOf(peerId) ?? [])
    return { found: true, source: 'spool', registry, digest, spool, peers }
  }

  /** See `RegistryControl.readAhead`. */
  async plan(blob: BlobName): Promise<Spool[]> {
    if (this.#isPlanning) return []
    this.#isPlanning = true
    try {
      const pull = this.#options.sources.pulls.of(blob)
      pull.plannedMs = this.#nowMs
      return await this.#begin(pull)
    } finally {
      this.#isPlanning = false
    }
  }

  #delivered(pull: Pull, digest: Digest): void {
    // This sample keeps the time before the delivery from counting for the layer.
    this.#isDiskBound(pull)
    pull.commits.delivered(digest)
  }

  /** Ends the read-ahead of a pull whose disk cannot write the data twice. What the spools hold is still served. */
  #isDiskBound(pull: Pull): boolean {
    const { hasLocal, log } = this.#options
    const { registry, repository } = pull.name
    if (!pull.commits.isDiskBound((digest) => hasLocal(registry, digest), this.#nowMs)) return false
    if (!pull.hasSpoolFailed && pull.isShared)
      log.info({ registry, repository }, 'a pull stops reading ahead, because containerd waits for the disk')
    pull.hasSpoolFailed = true
    return true
  }

  /** A pull that waits for its disk, or that has its holder to itself, gains nothing. */
  #isDue(progress: TransferProgress): boolean {
    const { sources, maxBytes } = this.#options
    const pull = sources.pulls.of(progress)
    pull.isShared ||= progress.isParent || sources.peers.of(progress.peerId).load.peers > 1
    if (!pull.isShared || progress.waitedMs < progressIntervalMs / 2 || !pull.hasQueue || pull.hasSpoolFailed)
      return false
    if (this.#nowMs - pull.plannedMs < 1.5 * progressIntervalMs || maxBytes() === 0) return false
    return !pull.isPlanned || pull.blobs().some((digest) => this.#isQueued(pull, digest))
  }

  /** Containerd's list also has the layers of other pulls, which must not be requested under this pull's name. */
  #isQueued(pull: Pull, digest: Digest): boolean {
    const { sources, hasLocal } = this.#options
    const { name, activeBlobs } = pull
    if (!pull.mayReadAhead(digest)) return false
    const isIdle = this.#nowMs - (activeBlobs.get(digest) ?? Number.NEGATIVE_INFINITY) >= queuedAfterMs
    const isFree =
      this.spools.get(digest) === undefined || this.spools.named({ ...name, digest })?.phase === 'stopped'
    return isIdle && isFree && !sources.own.has(digest) && !hasLocal(name.registry, digest)
  }

  async #begin(pull: Pull): Promise<Spool[]> {
    const { flights, maxBytes } = this.#options
    const listed = await flights().list()
    const pendingBytes = listed.reduce((sum, one) => sum + one.sizeBytes - one.reachedBytes, 0)
    const begun: Spool[] = []
    for (const download of listed.toSorted((a, b) => b.sizeBytes - a.sizeBytes)) {
      const { digest, sizeBytes, reachedBytes } = download
      const all = this.spools.all()
      if (all.filter(({ isGrowing }) => isGrowing).length >= maxTransfers) break
      if (sizeBytes - reachedBytes < ingestStepBytes || !this.#isQueued(pull, digest)) continue
      let state = this.spools.get(digest)
      if (state === undefined) {
        const spooledBytes = all.reduce(
          (sum, { spool }) => sum + spool.sizeBytes - spool.start,
          sizeBytes - reachedBytes,
        )
        if (spooledBytes > maxBytes() || all.length >= maxSpools) continue
        const requestedMs = pull.activeBlobs.get(digest)
        // Containerd needs space for its own copy of each layer, and about twice as much to unpack it.
        state = await this.spools.create(pull, download, spooledBytes + 3 * pendingBytes)
        pull.hasSpoolFailed ||= state === undefined
        if (state === undefined) break
        if (pull.activeBlobs.get(digest) !== requestedMs) this.spools.drop(digest, true)
      }
      state.heartbeats++
      state.phase = 'writing'
      pull.touch(digest, this.#nowMs)
      begun.push(state.spool)
    }
    return begun
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs()
  }
}
