import { backoffMs } from '../../../base/core/backoff.ts'
import type { AvoidCause } from '../../../base/core/lookup.ts'
import { sourcePolicy } from './policy.ts'

/** In ascending severity. */
const causes: readonly AvoidCause[] = ['failed', 'slower-than-peer', 'slower-than-registry', 'unresponsive']

/** The one penalty of a source. It doubles when it recurs, and concurrent failures count once. */
export class Penalty {
  sinceMs = Number.NEGATIVE_INFINITY
  untilMs = Number.NEGATIVE_INFINITY
  #cause: AvoidCause = 'failed'
  #count = 0
  /** The pulls that have tried the source again since it last responded. */
  probations = 0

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
    this.untilMs = nowMs + backoffMs(this.#count - 1, { firstMs: penaltyMs, maxMs: maxPenaltyMs })
  }

  /** A new pull begins. The fault may be over, so the source is only ranked last until it delays this pull too. */
  relax(nowMs: number): void {
    if (!isSevere(this.cause(nowMs)) || this.probations++ >= sourcePolicy.maxProbations) return
    this.#cause = this.#cause === 'unresponsive' ? 'failed' : 'slower-than-peer'
  }

  /** The source works again. That is no evidence about its speed, so a penalty for slowness remains. */
  recovered(): void {
    if (this.#cause === 'failed' || this.#cause === 'unresponsive') this.untilMs = Number.NEGATIVE_INFINITY
  }
}

/** Any penalty ranks a peer last. With a severe one, the registry is preferred to it. */
export function isSevere(cause: AvoidCause | undefined): cause is 'unresponsive' | 'slower-than-registry' {
  return cause === 'unresponsive' || cause === 'slower-than-registry'
}
