import { downloadSlots, progressIntervalMs } from '../../../base/core/lookup.ts'
import type { Meter } from './meter.ts'
import { sourcePolicy } from './policy.ts'

/** The measurements of the source that a pull is waiting for. */
export interface RateEvidence {
  /** Everything that this node receives, because its own link may be the bottleneck. */
  readonly meter: Meter
  /** The source has shown at least this rate in another way. */
  readonly minBytesPerSecond: number
  /** Data that the source may have received without being able to pass it on. */
  readonly unseenBytes: number
  /** The nodes that share the source. If they left, they would share the alternative too. */
  readonly sharers: number
  /** The remaining bytes of the running transfers. */
  readonly remainingBytes: number
  /** The shortest period that is evaluated. */
  readonly minWindowMs: number
}

const windowGrowth = 1.5

/** A source that has recovered, or is still in TCP's slow start, is not blamed for its past. */
export function latestRate({ meter, minWindowMs, minBytesPerSecond, unseenBytes }: RateEvidence): number {
  // Steps that the source passes on together may have taken far longer to arrive there.
  const burstBytes = downloadSlots * unseenBytes
  const recent = [minWindowMs, progressIntervalMs].map((windowMs) => meter.rate(windowMs, -burstBytes) ?? 0)
  return Math.max(1, minBytesPerSecond, ...recent)
}

/**
 * The one decision between sources. A pull leaves its source if
 *
 *     margin × finish(alternative) + cost < finish(source)
 *
 * Containerd does not announce its queued layers, so a pull that has been slow for some time is expected to stay so for
 * as long again (the ski rental rule). That lets thirty small layers repay a move that none of them repays alone.
 *
 * @returns the rate in bytes per second from which an alternative satisfies this with a margin of 1. It is infinite if
 * none can.
 */
export function breakEvenRate(evidence: RateEvidence, costMs: number): number {
  const { meter, unseenBytes, sharers, remainingBytes, minWindowMs } = evidence
  const latest = latestRate(evidence)
  let required = Number.POSITIVE_INFINITY
  for (let windowMs = minWindowMs; ; windowMs *= windowGrowth) {
    const average = meter.rate(windowMs, unseenBytes)
    if (average === undefined) return required
    const rate = Math.max(latest, average)
    const finishMs = Math.max(windowMs, (remainingBytes * 1000) / rate)
    // Near the cost, the required rate grows without limit, and a trial for it would be wasted.
    if (finishMs <= costMs * (1 + 1 / sourcePolicy.margin)) continue
    required = Math.min(required, (rate * sharers * finishMs) / (finishMs - costMs))
  }
}
