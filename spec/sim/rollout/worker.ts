/**
 * A model of a worker thread's part in a pull: `fromPeers`, `Transfer` and `HolderAnswer`. The choice among a transfer's
 * holders and the replacement of parents are the real code.
 */
import { type Found, hasCandidates, type LookupAnswer, progressIntervalMs } from '../../../lib/core/lookup.ts'
import type { PeerId } from '../../../lib/core/peer-id.ts'
import { heldTailSizeBytes, maxBufferedSizeBytes, type Spool, SpoolState } from '../../../lib/core/spool.ts'
import { type Claimer, claimAgain, followFlight } from '../../../lib/registry/handlers/follow-flight.ts'
import { defaultRegistryLimits as limits } from '../../../lib/registry/limits.ts'
import { type Holder, Holders, NoPeersLeftError } from '../../../lib/registry/transfer/holders.ts'
import type { Download, Machine } from './machine.ts'
import { imageName, mib } from './network.ts'
import { PeerAnswer } from './peer-answer.ts'

const ringBytes = 3 * mib
const bufferingMs = 0.7 * limits.openBudgetMs
const { signal } = new AbortController()

/** One request of containerd to its mirror, or one transfer into a spool. */
export class MirrorRequest {
  readonly download: Download
  readonly node: Machine
  /** The offset after the last byte from a peer. Containerd may not have received all of them yet. */
  offset: number
  hasHeaders = false
  answer: PeerAnswer | undefined
  /** When the transfer gives up unless it has sent data. */
  deadlineMs = 0
  /** The decision that has ended the transfer. */
  released: 'release' | 'requeue' | undefined
  readonly start: number
  #startedMs = 0
  #isFollowing = false
  #isClosed = false

  /** The spool that this transfer fills, or that this request reads. */
  readonly filled: SpoolState | undefined
  #attached: SpoolState | undefined

  constructor(download: Download, filled?: SpoolState) {
    this.filled = filled
    this.hasHeaders = filled !== undefined
    this.download = download
    this.node = download.node
    this.offset = this.start = filled?.end ?? download.offset
  }

  get canRequeue(): boolean {
    return this.node.cluster.network.requeues && !this.hasHeaders
  }

  get hasSentData(): boolean {
    return (this.filled?.end ?? this.download.offset) > this.start
  }

  /** The end of the data that a child at this offset can read from memory. */
  passedFrom(offset: number): number {
    const end = this.#isFollowing ? this.offset : this.download.offset
    return offset >= Math.max(this.start, end - ringBytes) ? end : 0
  }

  async respond(): Promise<void> {
    const { digest, sizeBytes } = this.download
    const { control, cluster } = this.node
    // The size is known if the manifest came from a peer.
    const isSizeKnown = cluster.network.hasConfig || cluster.holdersOf(digest).length > 0
    const answer: LookupAnswer = await control.lookup({
      registry: imageName.registry,
      target: { kind: 'digest', repository: imageName.repository, digest },
      fromPeer: false,
      claim: {
        lost: [],
        offset: this.start,
        sizeBytes: isSizeKnown ? sizeBytes : undefined,
        canRequeue: this.canRequeue,
      },
    })
    if (answer.found && answer.source === 'spool') {
      this.#attached = new SpoolState(answer.spool)
      this.#startedMs = cluster.time.nowMs
      return this.drain()
    }
    if (answer.found && answer.source === 'requeue') this.requeue()
    else if (hasCandidates(answer)) await this.#fromPeers(answer)
    if (!this.#isClosed)
      this.node.containerd.declined(this.download, this.hasHeaders ? 'truncated' : 'not-found')
  }

  /** See `fillSpools`. */
  async readAhead(): Promise<void> {
    for (const spool of await this.node.control.readAhead({ ...imageName, digest: this.download.digest }))
      void this.#fill(spool)
  }

  async #fill(spool: Spool): Promise<void> {
    const { node } = this
    const download = node.containerd.downloads.get(spool.digest) as Download
    const state = new SpoolState(spool)
    const filler = new MirrorRequest(download, state)
    Object.assign(download, { spool: state, filler })
    const beat = () => {
      state.heartbeats++
      if (state.isDropped) filler.close()
      if (download.filler === filler) node.cluster.time.after(progressIntervalMs, beat, node)
      download.request?.drain()
    }
    beat()
    const found = await claimAgain(
      filler.#claimer,
      node,
      imageName.repository,
      { ...imageName, ...spool },
      [],
    )
    if (found !== undefined) await filler.#fromPeers(found)
    if (state.phase === 'writing') state.phase = 'stopped'
    if (download.filler === filler) download.filler = undefined
    download.request?.drain()
  }

  /** See `fromSpool`. Reading the file takes no time. */
  drain(): void {
    const { download, node } = this
    const state = this.#attached
    if (state === undefined || this.#isClosed || !node.isContainerdRunning) return
    const isEarly = node.cluster.time.nowMs - this.#startedMs < bufferingMs
    const end = state.releasedEnd(state.isAttached && isEarly)
    if (end > download.offset) {
      this.hasHeaders = true
      node.containerd.write(download, end)
    }
    if (this.#isClosed || (state.isGrowing && state.isAttached && (isEarly || this.hasHeaders))) return
    state.isAttached = false
    this.#attached = undefined
    if (this.hasHeaders) node.containerd.declined(download, 'truncated')
    else {
      state.drop()
      void this.respond()
    }
  }

  get #claimer(): Claimer {
    const request = this
    return {
      out: { signal },
      offset: this.start,
      isSpooled: this.filled !== undefined,
      requeue: () => this.requeue(),
      get canRequeue() {
        return request.canRequeue
      },
    }
  }

  requeue(): void {
    this.node.cluster.requeues++
    this.hasHeaders = true
  }

  close(): void {
    this.#isClosed = true
    this.answer?.end('cancelled')
  }

  /** Forwards data to containerd. A complete body withholds its tail, and a small one is buffered for a while. */
  received(bytes: number): void {
    const { sizeBytes } = this.download
    this.offset += bytes
    if (this.filled !== undefined) {
      this.filled.end = this.offset
      if (this.offset === sizeBytes) {
        this.filled.phase = this.start === 0 ? 'verified' : 'complete'
        this.answer?.end('complete')
      }
      if (!this.filled.isGrowing) this.close()
      this.download.request?.drain()
      return
    }
    const isBuffering = this.node.cluster.time.nowMs - this.#startedMs < bufferingMs
    const isChecked = this.start === 0 && this.offset < sizeBytes
    if (isChecked && sizeBytes <= maxBufferedSizeBytes && isBuffering) return
    const end = isChecked ? Math.min(this.offset, sizeBytes - heldTailSizeBytes) : this.offset
    if (end <= this.download.offset || (isChecked && this.offset < heldTailSizeBytes)) return
    this.hasHeaders = true
    if (end === sizeBytes) this.answer?.end('complete')
    this.node.containerd.write(this.download, end)
  }

  async #fromPeers(found: Found, isRetry = false): Promise<void> {
    const { control, cluster } = this.node
    const { time } = cluster
    const exchange = this.#claimer
    this.#isFollowing = found.source === 'parent'
    const flight = this.#isFollowing
      ? followFlight(exchange, { control, limits }, imageName.repository, found)
      : undefined
    this.offset = this.start
    this.#startedMs = time.nowMs
    this.deadlineMs = time.nowMs + (flight?.parents.timeoutMs ?? limits.openBudgetMs)
    time.after(limits.headersAfterMs, () => void this.#sendHeadersEarly(), this.node)
    const holders = new Holders({
      ...found,
      ...flight,
      isRelay: found.source === 'relay',
      isSpooled: this.filled !== undefined,
      now: () => time.nowMs,
      patienceMs: limits.openBudgetMs,
      ceilingMs: limits.flightCeilingMs,
      sleep: (delayMs) => time.sleep(delayMs, this.node),
      isLastSource: async (peerId, unavailability) =>
        flight?.parents.has(peerId) !== true &&
        control.isLastSource({ ...imageName, digest: this.download.digest, peerId, unavailability }),
    })
    const tried = new Set<PeerId>()
    const partBytes =
      holders.several && !this.filled ? limits.transfer.stripeThresholdBytes : Number.POSITIVE_INFINITY
    try {
      // Stripes are read one after another, but rotate among the holders like parallel ones.
      for (
        let busy: Holder | undefined;
        !this.#isClosed && this.released === undefined && (await this.mayContinue(holders));
      ) {
        if (busy !== undefined) busy.running++
        const holder = await holders.next(this.hasSentData, signal)
        if (busy !== undefined) busy.running--
        if (this.#isClosed) return
        tried.add(holder.peer.peerId)
        const isParent = flight?.parents.has(holder.peer.peerId) === true
        this.answer = new PeerAnswer(this, holders, holder, isParent, this.offset + partBytes)
        const failure = await this.answer.ended
        this.answer = undefined
        busy = failure === undefined ? holder : undefined
        if (failure !== undefined) holders.failed(holder, failure, this.offset)
      }
    } catch (error) {
      if (!(error instanceof NoPeersLeftError)) throw error
    }
    if (this.released === 'requeue' && this.canRequeue) this.requeue()
    if (this.#isClosed || this.hasHeaders || this.#isFollowing || isRetry || this.released) return
    const next = await claimAgain(exchange, { control }, imageName.repository, found, [...tried])
    if (next?.candidates.some(({ peer }) => !tried.has(peer.peerId))) await this.#fromPeers(next, true)
  }

  async mayContinue(holders: Holders): Promise<boolean> {
    return this.hasSentData || this.node.cluster.time.nowMs < this.deadlineMs || holders.keepLast()
  }

  async #sendHeadersEarly(): Promise<void> {
    if (this.#isClosed || !this.canRequeue) return
    const blob = { registry: imageName.registry, digest: this.download.digest, isResume: this.start > 0 }
    if ((await this.node.control.sendHeadersEarly(blob)) !== undefined) this.hasHeaders = true
  }
}
