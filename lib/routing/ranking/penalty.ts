import type { AvoidCause } from '../../core/lookup.ts'
import { sourcePolicy } from './policy.ts'

/** In ascending severity. */
const causes: readonly AvoidCause[] = ['failed', 'slower-than-peer', 'slower-than-registry', 'unresponsive']

/** The one penalty of a source. It doubles when it recurs, and concurrent failures count once. */
export class Penalty {
  sinceMs = Number.NEGATIVE_INFINITY
  untilMs = Number.NEGATIVE_INFINITY
  #cause: AvoidCause = 'failed'
  #count = 0

  /** Undefined while no penalty is in effect. */
  cause(nowMs: number): AvoidCause | undefined {
    return nowMs < this.untilMs ? this.#cause : undefined
  }

  impose(cause: AvoidCause, nowMs: number): void {
    const { penaltyMs, maxPenaltyMs } = sourcePolicy
    if (nowMs < this.untilMs && causes.indexOf(cause) <= causes.indexOf(this.#cause)) return
    if (nowMs - this.untilMs > maxPenaltyMs) this.#count = 0
    this.#count = Math.max(this.#count + 1, isSevere(cause) ? 2 : 1)
    this.#cause = cause
    this.sinceMs = nowMs
    this.untilMs = nowMs + Math.min(maxPenaltyMs, penaltyMs * 2 ** (this.#count - 1))
  }

  /** The source works again. That is no evidence about its speed, so a penalty for slowness remains. */
  recovered(): void {
    if (this.#cause === 'failed' || this.#cause === 'unresponsive') this.untilMs = Number.NEGATIVE_INFINITY
  }
}

/** Any penalty ranks a peer last. With a severe one, the registry is preferred to it. */
export function isSevere(cause: AvoidCause | undefined): boolean {
  return cause === 'unresponsive' || cause === 'slower-than-registry'
}
