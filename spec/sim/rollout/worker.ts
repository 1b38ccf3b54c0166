/**
 * A model of a worker thread's part in a pull: `fromPeers`, `Transfer` and `HolderAnswer`. The choice among a transfer's
 * holders and the replacement of parents are the real code.
 */
import {
  type LookupAnswer,
  progressIntervalMs,
  type TransferReport,
  type UploadLoad,
} from '../../../lib/core/lookup.ts'
import type { PeerId } from '../../../lib/core/peer-id.ts'
import type { Exchange, Found } from '../../../lib/registry/handlers/exchange.ts'
import { claimAgain, followFlight } from '../../../lib/registry/handlers/follow-flight.ts'
import { defaultRegistryLimits as limits } from '../../../lib/registry/limits.ts'
import { HolderFailure } from '../../../lib/registry/transfer/holder-failure.ts'
import { type Holder, Holders, NoPeersLeftError } from '../../../lib/registry/transfer/holders.ts'
import { TransferAttempt } from '../../../lib/registry/transfer/transfer-attempt.ts'
import { heldTailSizeBytes, maxBufferedSizeBytes } from '../../../lib/registry/transfer/transfer-check.ts'
import type { Connection, Flow } from './links.ts'
import type { Download, Machine } from './machine.ts'
import { imageName, mib } from './network.ts'

const ringBytes = 3 * mib
const bufferingMs = 0.7 * limits.openBudgetMs
const { signal } = new AbortController()

/** One request of containerd to its mirror. */
export class MirrorRequest {
  readonly download: Download
  readonly node: Machine
  /** The offset after the last byte from a peer. Containerd may not have received all of them yet. */
  offset: number
  hasHeaders = false
  answer: PeerAnswer | undefined
  /** When the transfer gives up unless it has sent data. */
  deadlineMs = 0
  /** The verdict that has ended the transfer. */
  released: 'release' | 'requeue' | undefined
  readonly start: number
  #startedMs = 0
  #isFollowing = false
  #isClosed = false

  constructor(download: Download) {
    this.download = download
    this.node = download.node
    this.offset = this.start = download.offset
  }

  get canRequeue(): boolean {
    return this.node.cluster.network.requeues && !this.hasHeaders
  }

  get hasSentData(): boolean {
    return this.download.offset > this.start
  }

  /** The end of the data that a child at this offset can read from memory. */
  passedFrom(offset: number): number {
    return this.#isFollowing && offset >= Math.max(this.start, this.offset - ringBytes) ? this.offset : 0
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
    if (answer.found && answer.flight === 'requeue') this.requeue()
    else if (answer.found) await this.#fromPeers(answer)
    if (!this.#isClosed)
      this.node.containerd.declined(this.download, this.hasHeaders ? 'truncated' : 'not-found')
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
    const request = this
    const exchange = {
      ...{ out: { signal }, offset: this.start, requeue: () => this.requeue() },
      get canRequeue() {
        return request.canRequeue
      },
    } as unknown as Exchange
    this.#isFollowing = found.flight === 'follow'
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
      now: () => time.nowMs,
      patienceMs: limits.openBudgetMs,
      ceilingMs: limits.flightCeilingMs,
      sleep: (delayMs) => time.sleep(delayMs, this.node),
      isLastSource: async (peerId, trouble) =>
        flight?.parents.has(peerId) !== true &&
        control.isLastSource({ ...imageName, digest: this.download.digest, peerId, trouble }),
    })
    const tried = new Set<PeerId>()
    const partBytes = holders.several ? limits.transfer.stripeThresholdBytes : Number.POSITIVE_INFINITY
    try {
      // Stripes are read one after another, but rotate among the holders like parallel ones.
      for (
        let busy: Holder | undefined;
        !this.#isClosed && this.released === undefined && (await this.mayContinue(holders));
      ) {
        if (busy !== undefined) busy.running++
        const holder = await holders.next(this.offset, this.hasSentData, signal)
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

/** One request to one peer. */
class PeerAnswer implements Flow {
  readonly connection: Connection
  readonly peer: Machine
  readonly ended: Promise<HolderFailure | undefined>
  /** The peer's copy, once the request has arrived there. */
  source: Download | undefined
  readonly #request: MirrorRequest
  readonly #node: Machine
  readonly #holders: Holders
  readonly #holder: Holder
  readonly #attempt: TransferAttempt
  readonly #isParent: boolean
  readonly #end: number
  readonly #timeoutMs: number
  readonly #resolve: (failure: HolderFailure | undefined) => void
  #reported: { readonly bytes: number; readonly atMs: number }
  #load: UploadLoad | undefined
  #heardMs: number
  #hasHeaders = false
  #isFlowing = false

  constructor(request: MirrorRequest, holders: Holders, holder: Holder, isParent: boolean, end: number) {
    const { node } = request
    const { time } = node.cluster
    const { promise, resolve } = Promise.withResolvers<HolderFailure | undefined>()
    this.ended = promise
    this.#resolve = resolve
    this.#request = request
    this.#node = node
    this.#holders = holders
    this.#holder = holder
    this.#isParent = isParent
    this.#end = Math.min(end, request.download.sizeBytes)
    this.#timeoutMs = isParent ? limits.flightCeilingMs : limits.stallTimeoutMs + 4 * holder.roundTripMs
    this.#heardMs = time.nowMs
    this.#reported = { bytes: 0, atMs: time.nowMs }
    this.#attempt = new TransferAttempt(holder.peer, { control: node.control, now: () => time.nowMs })
    this.#attempt.rest = () => this.#takeMeasurements()
    this.peer = node.cluster.node(holder.peer.peerId)
    const isNew = !node.hasConnection(this.peer)
    this.connection = node.connect(this.peer)
    holder.running++
    const openMs = (isNew ? 3 : 1) * this.connection.roundTripMs
    if (this.peer.fault === 'killed') this.#failAfter(this.connection.roundTripMs, 'failed', 'unreachable')
    else if (!this.#isCut) time.after(openMs, () => void this.#arrive(), this.peer)
    time.after(progressIntervalMs, () => void this.#tick(), node)
  }

  demand(): number {
    const { source, peer } = this
    const { offset } = this.#request
    if (source === undefined) return 0
    if (peer.fault === 'killed' || source.state === 'gone') {
      this.#node.cluster.flows.delete(this)
      if (this.#hasHeaders || peer.fault === 'killed') this.#failAfter(0, 'broke-off', 'broken')
      else this.#failAfter(0, 'failed', 'refused', 404)
      return 0
    }
    if (this.#isCut || !peer.isAwake || !this.#node.isAwake || !this.#node.isContainerdRunning) return 0
    const reached = Math.max(source.writtenBytes, source.request?.passedFrom(offset) ?? 0)
    if (reached > offset && !this.#hasHeaders) {
      this.#hasHeaders = true
      this.#heardMs = this.#node.cluster.time.nowMs
    }
    return Math.min(reached, this.#end) - offset
  }

  deliver(bytes: number): void {
    this.#heardMs = this.#node.cluster.time.nowMs
    this.#attempt.received(bytes)
    this.#node.received[this.peer.zone === this.#node.zone ? 'near' : 'far'] += bytes
    this.#request.received(bytes)
    if (this.#request.offset === this.#end) this.end('complete')
  }

  end(outcome: TransferReport['outcome'], failure?: HolderFailure): void {
    if (this.#attempt.outcome !== undefined) return
    this.#holder.running--
    this.peer.uploads.delete(this)
    this.#node.cluster.flows.delete(this)
    if (outcome === 'complete') this.#node.keep(this.peer, this.connection)
    if (failure !== undefined)
      this.#node.trace(
        `${this.#request.download.digest.slice(7, 11)} leaves ${this.peer.name}: ${outcome} ${failure.message}`,
      )
    this.#attempt.end(outcome, failure?.message ?? '', failure?.status)
    this.#node.cluster.time.after(0, () => this.#resolve(failure), this.#node)
  }

  get #isCut(): boolean {
    return this.peer.fault === 'isolated' || this.#node.fault === 'isolated'
  }

  async #arrive(): Promise<void> {
    const { digest } = this.#request.download
    const target = { kind: 'digest', repository: imageName.repository, digest } as const
    const { found } = await this.peer.control.lookup({ registry: imageName.registry, target, fromPeer: true })
    if (this.#attempt.outcome !== undefined) return
    if (!found) return this.#failAfter(0, 'failed', 'refused', 404)
    this.source = this.peer.containerd.downloads.get(digest)
    this.peer.uploads.set(this, this.#node)
    this.#load = this.peer.loadFor(this.#node)
    this.#node.cluster.flows.add(this)
  }

  #fail(kind: HolderFailure['kind'], outcome: TransferReport['outcome'], reason = '', status?: number): void {
    this.end(outcome, new HolderFailure(kind, outcome, reason, { status }))
  }

  #failAfter(
    delayMs: number,
    kind: HolderFailure['kind'],
    outcome: TransferReport['outcome'],
    status?: number,
  ): void {
    this.#node.cluster.time.after(delayMs, () => this.#fail(kind, outcome, '', status), this.#node)
  }

  #takeMeasurements(): NonNullable<TransferReport['rest']> {
    const { nowMs } = this.#node.cluster.time
    const bytes = this.#attempt.bytes - this.#reported.bytes
    const isDiskBound = this.#node.fault === 'slow-disk' && bytes > 0 && this.demand() > 0
    const waitedMs = this.#node.isContainerdRunning
      ? (nowMs - this.#reported.atMs) / (isDiskBound ? 50 : 1)
      : 0
    const load = this.#hasHeaders ? this.#load : undefined
    if (this.#hasHeaders) this.#load = undefined
    this.#reported = { bytes: this.#attempt.bytes, atMs: nowMs }
    return { digest: this.#request.download.digest, bytes, waitedMs, load, isParent: this.#isParent }
  }

  async #tick(): Promise<void> {
    if (this.#attempt.outcome !== undefined) return
    const { control, cluster } = this.#node
    const { offset, download } = this.#request
    cluster.time.after(progressIntervalMs, () => void this.#tick(), this.#node)
    if (!(await this.#request.mayContinue(this.#holders))) this.end('cancelled')
    this.#checkTimeouts()
    if (this.#attempt.outcome !== undefined) return
    const place = {
      peerId: this.peer.peerId,
      offset,
      sizeBytes: this.#hasHeaders ? download.sizeBytes : undefined,
    }
    const verdict = await control.progressed({
      ...imageName,
      ...place,
      ...this.#takeMeasurements(),
      ...{ canFallBack: true, startOffset: this.#request.start, hasResponded: this.#request.hasHeaders },
    })
    if (verdict.action === 'release' || verdict.action === 'requeue') this.#request.released = verdict.action
    if (this.#attempt.outcome !== undefined) return
    if ('isFlowing' in verdict) this.#isFlowing = verdict.isFlowing
    else if (verdict.action !== 'switch') this.#fail('failed', 'slow', verdict.reason)
    else if (this.#holders.prefer(verdict.to, this.#holder)) {
      this.#fail('slow', 'slow', `switch to ${verdict.to.peer.name}`)
    }
    if (verdict.action !== 'ask-load' || this.#isCut) return
    const askLoad = () => {
      this.#load = this.peer.loadFor(this.#node)
    }
    cluster.time.after(this.connection.roundTripMs, askLoad, this.peer)
  }

  #checkTimeouts(): void {
    const { nowMs } = this.#node.cluster.time
    if (!this.#node.isContainerdRunning) this.#heardMs = nowMs
    const quietMs = nowMs - this.#heardMs
    if (quietMs >= this.#timeoutMs) {
      const outcome = this.source === undefined ? 'unreachable' : 'stalled'
      const more = { isTimeout: true, retryAfterMs: 50 }
      this.end(outcome, new HolderFailure(this.#hasHeaders ? 'broke-off' : 'failed', outcome, '', more))
    } else if (
      quietMs >= this.#timeoutMs / 2 &&
      !this.#isFlowing &&
      this.#holders.hasFree(this.#request.offset)
    )
      this.#fail('slow', 'stalled')
  }
}
