import { setTimeout as delay } from 'node:timers/promises'
import type { BodySpan, RequestedRange } from '../../core/byte-range.ts'
import {
  firstProgressMs,
  progressIntervalMs,
  type TransferReport,
  type UploadLoad,
} from '../../core/lookup.ts'
import { every } from '../../system/ticker.ts'
import { TimeoutError, within } from '../../system/within.ts'
import { rangeHeader, readAnswerHead } from '../peers/answer-head.ts'
import type { PeerBody } from '../peers/peer-client.ts'
import { ended } from './ended.ts'
import { HolderFailure } from './holder-failure.ts'
import type { Holder, Holders } from './holders.ts'
import type { FlowSlot } from './plan/transfer-limiter.ts'
import { parseUploadLoad, uploadLoadHeader } from './plan/upload-load.ts'
import { TransferAttempt } from './transfer-attempt.ts'
import type { RunningJob, TransferDeps } from './transfer-job.ts'

/** The delay before retrying when this node has no free download slot. */
const slotRetryMs = 250
/** The delay before retrying a congested holder, during which the transfer looks for new holders. */
const congestedRetryMs = 50
const maxRetryAfterMs = 5000
/** A request on a new connection takes this many round trips, including slow start. */
export const roundTrips = 4

/** One request to one holder, including its timeouts, rate limit and final report. */
export class HolderAnswer {
  readonly attempt: TransferAttempt
  readonly holder: Holder
  /** The peer may still be downloading the blob. */
  readonly #isParent: boolean
  readonly #holders: Holders
  #start: number
  readonly #job: RunningJob
  readonly #deps: TransferDeps
  readonly #stallTimeoutMs: number
  readonly #abort = new AbortController()
  readonly #cancel = (): void => this.#abort.abort(ended)
  readonly #stopTicks: () => void
  #slot: FlowSlot | undefined
  #body: PeerBody | undefined
  #sizeBytes: number | undefined
  /** Why the request was abandoned. The pending or next read throws it. */
  #abandoned: HolderFailure | undefined
  #isEnded = false
  /** The measurements since the last report. */
  #reportedBytes = 0
  #waitedMs = 0
  #load: UploadLoad | undefined
  /** The start of the current wait for the peer, or of the current wait for the client. */
  #waitingSinceMs: number | undefined
  #unreadSinceMs: number | undefined
  /** The peer is sending data to some request of this node. */
  #isFlowing = false
  /** The earliest time at which the download rate limit allows the next read. */
  #nextAllowedMs = 0

  /** @param start the offset of the first byte to request */
  constructor(holder: Holder, holders: Holders, job: RunningJob, deps: TransferDeps, start: number) {
    this.attempt = new TransferAttempt(holder.peer, deps, job.name && { ...job.name, digest: job.digest })
    this.holder = holder
    this.#holders = holders
    this.#start = start
    this.#job = job
    this.#deps = deps
    const { parents } = job
    this.#isParent = parents?.has(holder.peer.peerId) === true
    const holderTimeoutMs = deps.limits.stallTimeoutMs + roundTrips * holder.roundTripMs
    this.#stallTimeoutMs = Math.round(this.#isParent ? (parents?.timeoutMs ?? 0) : holderTimeoutMs)
    // Without a decision, the request stays with its peer.
    const firstTickMs = deps.now() + firstProgressMs - progressIntervalMs
    this.#stopTicks = every(progressIntervalMs, () => {
      if (deps.now() >= firstTickMs) this.#tick().catch(() => {})
    })
    this.attempt.rest = () => ({ ...this.#takeMeasurements(), isPartial: this.#next !== this.#sizeBytes })
    holder.running++
  }

  /**
   * Sends the request. Returns the range of the response, or only the size if the range is unsatisfiable.
   * @throws HolderFailure
   */
  async open(wanted: RequestedRange): Promise<BodySpan | number> {
    const { peers, downloads, now } = this.#deps
    const { digest, path, signal, urgent } = this.#job
    const { peer } = this.holder
    if (downloads !== undefined && urgent !== true) {
      this.#slot = downloads.take(peer.peerId)
      if (this.#slot === undefined) throw noDownloadSlot()
    }
    const range = rangeHeader(wanted)
    const request = { peer, path, range, method: 'GET', timeoutMs: this.#stallTimeoutMs } as const
    const sentMs = now()
    // A listener costs a fraction of `AbortSignal.any`.
    if (signal.aborted) this.#cancel()
    else signal.addEventListener('abort', this.#cancel)
    const answer = await this.#withStallTimeout(
      peers.open({ ...request, signal: this.#abort.signal }),
      // The handshake and the response headers each have their own timeout.
      2 * this.#stallTimeoutMs,
    )
    // `end` must release the connection even if the transfer has just been cancelled.
    if (answer.ok) this.#body = answer.body
    signal.throwIfAborted()
    if (!answer.ok && this.#abandoned !== undefined) throw this.#abandoned
    if (!answer.ok && answer.isPoolFull === true) throw noDownloadSlot()
    if (!answer.ok) {
      const isSilent = answer.outcome === 'stalled' || answer.outcome === 'unreachable'
      if (!isSilent || now() - sentMs < this.#stallTimeoutMs / 2)
        throw new HolderFailure('failed', answer.outcome, answer.reason)
      throw this.#timedOut('failed', answer.outcome, answer.reason)
    }
    const { status, headers } = answer.head
    this.#load = parseUploadLoad(headers[uploadLoadHeader])
    this.#holders.loaded(this.#load)
    const head = readAnswerHead(status, headers, { ranged: range !== undefined, digest })
    if (head.type === 'body') {
      this.#start = head.start
      this.#sizeBytes = head.sizeBytes
      return head
    }
    if (head.type === 'unsatisfiable') return head.sizeBytes
    if (status === 429 && headers['retry-after'] !== undefined) {
      const retryAfterMs = retryAfterMsOf(headers['retry-after'])
      throw new HolderFailure('busy', 'busy', 'asked this node to retry later', { status, retryAfterMs })
    }
    throw new HolderFailure('failed', 'refused', head.reason, { status })
  }

  /** Returns the next chunk, which the caller then owns, or undefined at the end. @throws HolderFailure */
  async read(): Promise<Buffer | undefined> {
    if (this.#abandoned !== undefined) throw this.#abandoned
    this.#unreadSinceMs = undefined
    if (!this.#isEnded) this.#slot?.resume()
    const { now, downloads } = this.#deps
    const { peerId } = this.holder.peer
    const waitMs = this.#nextAllowedMs - now()
    if (waitMs > 0) await delay(waitMs, undefined, { signal: this.#job.signal })
    const bytes = await this.#withStallTimeout(this.#body?.read() ?? Promise.resolve(undefined))
    if (bytes === undefined) return undefined
    this.attempt.received(bytes.length)
    this.#nextAllowedMs = now() + (downloads?.delayMs(peerId, bytes.length, now()) ?? 0)
    this.#unreadSinceMs = now()
    return bytes
  }

  /** Releases the request's resources and reports its outcome. Idempotent. */
  end(outcome: TransferReport['outcome'], reason = '', status?: number): void {
    if (this.#isEnded) return
    this.#isEnded = true
    this.#free()
    this.holder.running--
    if (this.#isParent) this.#job.parents?.ended(this.holder.peer.peerId, this.attempt.bytes)
    this.attempt.end(outcome, reason, status)
  }

  /** The offset of the next byte to receive. */
  get #next(): number {
    return this.#start + this.attempt.bytes
  }

  /** Aborts the request, so that the pending or next operation throws `failure`. */
  #abandon(failure: HolderFailure): void {
    if (this.#isEnded || this.#abandoned !== undefined) return
    this.#abandoned = failure
    this.#free()
  }

  #free(): void {
    this.#stopTicks()
    this.#slot?.free()
    this.#body?.end()
    this.#job.signal.removeEventListener('abort', this.#cancel)
    this.#cancel()
  }

  /** Reports the progress, and carries out the control plane's decision. */
  async #tick(): Promise<void> {
    const { control, metrics } = this.#deps
    const { name, digest, wanted, isSpooled, canFallBack = false } = this.#job
    this.#parkIfUnread()
    if (name === undefined) return
    const decision = await control.progressed({
      ...name,
      ...this.#takeMeasurements(),
      canFallBack,
      hasResponded: this.#job.hasResponded(),
      peerId: this.holder.peer.peerId,
      offset: this.#next,
      sizeBytes: this.#sizeBytes,
      startOffset: wanted.kind === 'span' ? wanted.start : 0,
      isStripe: this.#holders.isStripe(this.holder),
      retryable: this.#holders.retryable(this.#next),
      ...(isSpooled && { isSpooled }),
    })
    if ('readsAhead' in decision) this.#deps.fillSpools?.({ ...name, digest })
    // The control plane counts on its decision, even if this request has ended meanwhile.
    if (decision.action === 'release' || decision.action === 'requeue')
      this.#job.release(decision.action, decision.reason)
    if (decision.action === 'switch') metrics?.count('starling_hedges_total', { outcome: 'sent' })
    const failure = this.#holders.carryOut(decision, this.holder)
    if (failure !== undefined) this.#abandon(failure)
    if (this.#isEnded || !('isFlowing' in decision)) return
    this.#isFlowing = decision.isFlowing
    this.attempt.sawPeerData ||= decision.isFlowing
    if (decision.action === 'ask-load') await this.#askLoad()
  }

  #takeMeasurements(): NonNullable<TransferReport['rest']> {
    if (this.#waitingSinceMs !== undefined) this.#setWaiting(true)
    const bytes = this.attempt.bytes - this.#reportedBytes
    const taken = { digest: this.#job.digest, bytes, waitedMs: this.#waitedMs, load: this.#load }
    this.#reportedBytes = this.attempt.bytes
    this.#waitedMs = 0
    this.#load = undefined
    return { ...taken, isParent: this.#isParent }
  }

  #setWaiting(isWaiting: boolean): void {
    const nowMs = this.#deps.now()
    this.#waitedMs += nowMs - (this.#waitingSinceMs ?? nowMs)
    this.#waitingSinceMs = isWaiting ? nowMs : undefined
  }

  async #askLoad(): Promise<void> {
    const request = {
      peer: this.holder.peer,
      method: 'HEAD',
      path: this.#job.path,
      range: undefined,
    } as const
    const answer = await this.#deps.peers.open({ ...request, signal: this.#abort.signal })
    if (!answer.ok) return
    answer.body.end()
    this.#load = parseUploadLoad(answer.head.headers[uploadLoadHeader])
  }

  /**
   * A client that stops reading frees its slot. It loses the connection, and the data in transit, only if another request
   * needs one. The rest is then requested again later.
   */
  #parkIfUnread(): void {
    const { now, peers, metrics } = this.#deps
    if (now() - (this.#unreadSinceMs ?? now()) < progressIntervalMs / 2) return
    if (this.#slot?.isHeld === true)
      metrics?.count('starling_parked_slots_total', { direction: 'download', event: 'parked' })
    this.#slot?.free()
    if (peers.hasWaitingRequests === true) this.#abandon(new HolderFailure('unread', 'cancelled', ''))
  }

  /** Applies the stall timeout, which is halved if another holder is idle. @throws HolderFailure */
  async #withStallTimeout<T>(work: Promise<T>, timeoutMs = this.#stallTimeoutMs): Promise<T> {
    const halfMs = this.#stallTimeoutMs / 2
    this.#setWaiting(true)
    try {
      for (let waitedMs = halfMs; ; waitedMs += halfMs) {
        try {
          return await within(halfMs, work)
        } catch (error) {
          this.#job.signal.throwIfAborted()
          if (this.#abandoned !== undefined) throw this.#abandoned
          if (!(error instanceof TimeoutError))
            throw new HolderFailure('broke-off', 'broken', 'the connection closed during the response')
          const isLast = waitedMs >= timeoutMs
          if (!isLast && (this.#isFlowing || !this.#holders.hasFree())) continue
          work.catch(() => {})
          const reason = `no data for ${waitedMs} ms`
          if (isLast) throw this.#timedOut('broke-off', 'stalled', reason)
          this.#deps.metrics?.count('starling_hedges_total', { outcome: 'sent' })
          throw new HolderFailure('slow', 'stalled', reason)
        }
      }
    } finally {
      this.#setWaiting(false)
    }
  }

  /**
   * On a saturated link, packet loss can starve a connection. The holder is therefore requested again if its other
   * connections keep flowing.
   */
  #timedOut(kind: HolderFailure['kind'], outcome: TransferReport['outcome'], reason: string): HolderFailure {
    const retry = { retryAfterMs: congestedRetryMs }
    return this.#isFlowing && !this.#isParent
      ? new HolderFailure('busy', 'slow', 'the request timed out on a congested link', retry)
      : new HolderFailure(kind, outcome, reason, { ...retry, isTimeout: true })
  }
}

function noDownloadSlot(): HolderFailure {
  const reason = 'this node has reached its limit of concurrent downloads'
  return new HolderFailure('busy', 'cancelled', reason, { retryAfterMs: slotRetryMs })
}

/** `Retry-After` in seconds (RFC 9110 §10.2.3), within bounds. */
function retryAfterMsOf(header: string): number {
  const seconds = Number(header)
  return Number.isFinite(seconds) && seconds > 0 ? Math.min(seconds * 1000, maxRetryAfterMs) : 1000
}
