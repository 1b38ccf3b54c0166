import {
  firstProgressMs,
  progressIntervalMs,
  type TransferProgress,
  type TransferReport,
  type UploadLoad,
} from '../../../../base/core/lookup.ts'
import { roundTrips } from './deadline.ts'
import { HolderFailure } from './holder-failure.ts'

/** The delay before retrying when this node has no free download slot. */
const slotRetryMs = 250
/** The delay before retrying a congested holder, during which the transfer looks for new holders. */
const congestedRetryMs = 50
const maxRetryAfterMs = 5000

export interface RequestTerms {
  readonly stallTimeoutMs: number
  readonly roundTripMs: number
  /** Present if the peer may still be downloading the blob: see `ParentWatch.timeoutMs`. */
  readonly parentTimeoutMs: number | undefined
}

/** The totals of a thread's time. */
export interface WorkerTimes {
  /** Its event loop has had work. */
  readonly activeMs: number
  /** It was ready to run, but had no CPU. */
  readonly cpuWaitMs: number
}

export type Measurements = Pick<TransferProgress, 'bytes' | 'waitedMs' | 'spent' | 'load' | 'isParent'>

/** The state machine of one request to one peer: its timeouts, the meaning of its failures, and its measurements. */
export class RequestState {
  /** The timeout for each handshake, for the response headers and for data. */
  readonly timeoutMs: number
  readonly isParent: boolean
  /** The peer is sending data to some request of this node. */
  isFlowing = false
  /** The load that the peer has declared since the last report. */
  load: UploadLoad | undefined
  readonly #startedMs: number
  /** The current wait for the peer. It advances in half timeouts, so that a pause of this thread counts only as one. */
  #wait: { countedMs: number; dueMs: number; quietMs: number; readonly limitMs: number } | undefined
  /** The start of the current wait for the client. */
  #unreadSinceMs: number | undefined
  /** Set from the response's headers until the first read, and advanced by each report. */
  #setupSinceMs: number | undefined
  #hasData = false
  /** The measurements since the last report, and the clocks at that time. */
  #bytes = 0
  #chunks = 0
  #waitedMs = 0
  #latencyMs = 0
  #setupMs = 0
  #reported: { readonly atMs: number; readonly times: WorkerTimes }

  constructor(terms: RequestTerms, nowMs: number, times: WorkerTimes) {
    const { stallTimeoutMs, roundTripMs, parentTimeoutMs } = terms
    this.timeoutMs = Math.round(parentTimeoutMs ?? stallTimeoutMs + roundTrips * roundTripMs)
    this.isParent = parentTimeoutMs !== undefined
    this.#startedMs = nowMs
    this.#reported = { atMs: nowMs, times }
  }

  /** Begins to wait for the peer. Returns the time until `checkStall` is due. */
  waitFor(what: 'headers' | 'data', nowMs: number): number {
    // The handshake and the response headers each have their own timeout.
    const limitMs = (what === 'headers' ? 2 : 1) * this.timeoutMs
    this.#wait = { countedMs: nowMs, dueMs: nowMs + this.timeoutMs / 2, quietMs: 0, limitMs }
    return this.timeoutMs / 2
  }

  endWait(nowMs: number): void {
    this.#countWait(nowMs)
    this.#wait = undefined
  }

  /**
   * Applies the stall timeout, which is halved if another holder is idle.
   * @returns the failure, or the time until the next check. Undefined if the request is not waiting.
   */
  checkStall(nowMs: number, isOtherIdle: () => boolean): HolderFailure | number | undefined {
    const wait = this.#wait
    if (wait === undefined || nowMs < wait.dueMs) return wait && Math.ceil(wait.dueMs - nowMs)
    const halfMs = this.timeoutMs / 2
    wait.quietMs += halfMs
    wait.dueMs = nowMs + halfMs
    const reason = `no data for ${wait.quietMs} ms`
    if (wait.quietMs >= wait.limitMs) return this.#timedOut('broke-off', 'stalled', reason)
    return this.isFlowing || !isOtherIdle() ? halfMs : new HolderFailure('slow', 'stalled', reason)
  }

  /** The failure of a request that got no response. */
  unanswered(outcome: TransferReport['outcome'], reason: string, nowMs: number): HolderFailure {
    const isSilent = outcome === 'stalled' || outcome === 'unreachable'
    return isSilent && nowMs - this.#startedMs >= this.timeoutMs / 2
      ? this.#timedOut('failed', outcome, reason)
      : new HolderFailure('failed', outcome, reason)
  }

  /** The response's headers have arrived. */
  opened(nowMs: number): void {
    this.#setupSinceMs = nowMs
  }

  /** A chunk is passed to the client. */
  received(bytes: number, nowMs: number): void {
    this.#hasData = true
    this.#bytes += bytes
    this.#chunks++
    this.#unreadSinceMs = nowMs
  }

  /** The client is ready for the next chunk. */
  consumed(nowMs: number): void {
    this.#countWait(nowMs)
    this.#setupSinceMs = undefined
    this.#unreadSinceMs = undefined
  }

  /** Whether the client has stopped reading. */
  isUnread(nowMs: number): boolean {
    return nowMs - (this.#unreadSinceMs ?? nowMs) >= progressIntervalMs / 2
  }

  /** Requests share one timer, so the first tick can come too early to measure anything. */
  isReportDue(nowMs: number): boolean {
    return nowMs - this.#startedMs >= firstProgressMs - progressIntervalMs
  }

  /** Returns the measurements since the last call. */
  measure(nowMs: number, times: WorkerTimes): Measurements {
    this.#countWait(nowMs)
    const { load, isParent } = this
    const { atMs, times: before } = this.#reported
    const totalMs = nowMs - atMs
    // A thread that a slow peer wakes for each packet also waits for a CPU often, but it keeps up, and so is mostly idle.
    const ownMs = Math.max(totalMs - this.#waitedMs - this.#setupMs, times.activeMs - before.activeMs)
    const starvedMs = Math.min(ownMs, times.cpuWaitMs - before.cpuWaitMs)
    const spent = {
      totalMs,
      starvedMs,
      setupMs: this.#setupMs,
      latencyMs: this.#latencyMs,
      chunks: this.#chunks,
    }
    const measured = { bytes: this.#bytes, waitedMs: this.#waitedMs, spent, load, isParent }
    this.#reported = { atMs: nowMs, times }
    this.#bytes = this.#chunks = this.#waitedMs = this.#latencyMs = this.#setupMs = 0
    this.load = undefined
    return measured
  }

  #countWait(nowMs: number): void {
    if (this.#setupSinceMs !== undefined) {
      this.#setupMs += nowMs - this.#setupSinceMs
      this.#setupSinceMs = nowMs
    }
    if (this.#wait === undefined) return
    this.#waitedMs += nowMs - this.#wait.countedMs
    if (!this.#hasData) this.#latencyMs = this.#waitedMs
    this.#wait.countedMs = nowMs
  }

  /**
   * On a saturated link, packet loss can starve a connection. The holder is therefore requested again if its other
   * connections keep flowing.
   */
  #timedOut(kind: HolderFailure['kind'], outcome: TransferReport['outcome'], reason: string): HolderFailure {
    const retry = { retryAfterMs: congestedRetryMs }
    return this.isFlowing && !this.isParent
      ? new HolderFailure('busy', 'slow', 'the request timed out on a congested link', retry)
      : new HolderFailure(kind, outcome, reason, { ...retry, isTimeout: true })
  }
}

export function noDownloadSlot(): HolderFailure {
  const reason = 'this node has reached its limit of concurrent downloads'
  return new HolderFailure('busy', 'cancelled', reason, { retryAfterMs: slotRetryMs })
}

/** The failure for a response without the blob. @param retryAfter the header, in seconds (RFC 9110 §10.2.3) */
export function refusal(status: number, retryAfter: string | undefined, reason: string): HolderFailure {
  if (status !== 429 || retryAfter === undefined)
    return new HolderFailure('failed', 'refused', reason, { status })
  const seconds = Number(retryAfter)
  const retryAfterMs =
    Number.isFinite(seconds) && seconds > 0 ? Math.min(seconds * 1000, maxRetryAfterMs) : 1000
  return new HolderFailure('busy', 'busy', 'asked this node to retry later', { status, retryAfterMs })
}
