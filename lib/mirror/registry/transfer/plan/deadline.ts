/** A request on a new connection takes this many round trips, including slow start. */
export const roundTrips = 4
/** After this share of `openBudgetMs` a small blob is streamed, so that a slow link or a rate limit does not end in a 404. */
export const bufferingShare = 0.7
/** A transfer that may wait beyond its budget checks that again at this interval. */
const recheckMs = 1000

export interface DeadlineTerms {
  readonly limits: Readonly<Record<'stallTimeoutMs' | 'openBudgetMs' | 'headersAfterMs', number>>
  /** The round trip to the first candidate. */
  readonly roundTripMs: number
  /** Present if the transfer follows a flight: see `ParentWatch.timeoutMs`. */
  readonly parentTimeoutMs: number | undefined
}

/** How long a transfer may keep its client waiting. One clock serves the first byte and all busy holders. */
export class Deadline {
  readonly #limits: DeadlineTerms['limits']
  readonly #openMs: number
  readonly #bufferUntilMs: number
  /** Undefined while data reaches the client. */
  #sinceMs: number | undefined

  constructor({ limits, roundTripMs, parentTimeoutMs }: DeadlineTerms, nowMs: number) {
    const { openBudgetMs, stallTimeoutMs, headersAfterMs } = limits
    const distantMs = Math.min(openBudgetMs + roundTrips * roundTripMs, headersAfterMs)
    this.#limits = limits
    this.#openMs = parentTimeoutMs ?? Math.max(openBudgetMs, distantMs, stallTimeoutMs)
    this.#bufferUntilMs = nowMs + openBudgetMs * bufferingShare
    this.#sinceMs = nowMs
  }

  /** Whether a small blob may still be withheld until it is complete. */
  mayBuffer(nowMs: number): boolean {
    return nowMs < this.#bufferUntilMs
  }

  /** Data has arrived for a body that has begun. */
  progressed(): void {
    this.#sinceMs = undefined
  }

  /** A steward has assigned new sources. */
  restart(nowMs: number): void {
    this.#sinceMs = nowMs
  }

  /** Whether a holder that is at its limit is still worth waiting for. */
  awaitsBusy(nowMs: number): boolean {
    this.#sinceMs ??= nowMs
    return nowMs - this.#sinceMs < this.#limits.openBudgetMs
  }

  /**
   * The time until a transfer without a first byte is checked again. At 0 it gives up, in time for the client to try the registry.
   * @param isCongested other transfers fill the link, so the registry would not help either
   * @param isLastSource no other source works
   */
  remainingMs(nowMs: number, { isCongested = false, isLastSource = false } = {}): number {
    const waitedMs = nowMs - (this.#sinceMs ?? nowMs)
    if (waitedMs < this.#openMs) return Math.ceil(this.#openMs - waitedMs)
    return isLastSource || (isCongested && waitedMs < this.#limits.headersAfterMs) ? recheckMs : 0
  }
}
