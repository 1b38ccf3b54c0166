import { progressIntervalMs, type TransferReport, type UploadLoad } from '../../../lib/core/lookup.ts'
import type { SpoolState } from '../../../lib/core/spool.ts'
import { defaultRegistryLimits as limits } from '../../../lib/registry/limits.ts'
import { HolderFailure } from '../../../lib/registry/transfer/holder-failure.ts'
import type { Holder, Holders } from '../../../lib/registry/transfer/holders.ts'
import { TransferAttempt } from '../../../lib/registry/transfer/transfer-attempt.ts'
import type { Connection, Flow } from './links.ts'
import type { Download, Machine } from './machine.ts'
import { imageName } from './network.ts'

/** See `MirrorRequest`. */
interface Transfer {
  readonly download: Download
  readonly node: Machine
  readonly start: number
  readonly offset: number
  readonly hasHeaders: boolean
  readonly filled: SpoolState | undefined
  released: 'release' | 'requeue' | undefined
  received(bytes: number): void
  readAhead(): Promise<void>
  mayContinue(holders: Holders): Promise<boolean>
}

/** One request to one peer. */
export class PeerAnswer implements Flow {
  readonly connection: Connection
  readonly peer: Machine
  readonly ended: Promise<HolderFailure | undefined>
  /** The peer's copy, once the request has arrived there. */
  source: Download | undefined
  readonly #request: Transfer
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

  constructor(request: Transfer, holders: Holders, holder: Holder, isParent: boolean, end: number) {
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
    this.#attempt = new TransferAttempt(
      holder.peer,
      { control: node.control, now: () => time.nowMs },
      { ...imageName, digest: request.download.digest },
    )
    this.#attempt.rest = () => ({
      ...this.#takeMeasurements(),
      isPartial: request.offset < request.download.sizeBytes,
    })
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
    if (this.#isCut || !peer.provesAlive || !this.#node.provesAlive || !this.#node.isContainerdRunning)
      return 0
    const { spool } = source
    const spooled = spool && !spool.isDropped && offset >= spool.spool.start ? spool.end : 0
    const reached = Math.max(source.writtenBytes, spooled, source.request?.passedFrom(offset) ?? 0)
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
    this.#holders.loaded(this.#load)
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
    const decision = await control.progressed({
      ...imageName,
      ...place,
      ...this.#takeMeasurements(),
      canFallBack: true,
      startOffset: this.#request.start,
      hasResponded: this.#request.hasHeaders,
      isStripe: this.#holders.isStripe(this.#holder),
      retryable: this.#holders.retryable(offset),
      isSpooled: this.#request.filled !== undefined,
    })
    if ('readsAhead' in decision) void this.#request.readAhead()
    if (decision.action === 'release' || decision.action === 'requeue')
      this.#request.released = decision.action
    const failure = this.#holders.carryOut(decision, this.#holder)
    if (failure !== undefined) this.end(failure.outcome, failure)
    if (this.#attempt.outcome !== undefined) return
    if ('isFlowing' in decision) this.#isFlowing = decision.isFlowing
    if (decision.action !== 'ask-load' || this.#isCut) return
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
    } else if (quietMs >= this.#timeoutMs / 2 && !this.#isFlowing && this.#holders.hasFree())
      this.#fail('slow', 'stalled')
  }
}
