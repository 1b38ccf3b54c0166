// Calculates how fast another source must be before a running pull should move to it. A move takes time, so it pays only if enough of the
// pull remains. All rates are in bytes per second.

import { downloadSlots, progressIntervalMs } from '../../../base/core/lookup.ts'
import type { Meter } from './meter.ts'
import { sourcePolicy } from './policy.ts'

/** The measurements of the source that a pull is waiting for. */
export interface RateEvidence {
  /** The data that this node has received: from the source, or from all peers if the source is itself waiting for data. */
  readonly meter: Meter
  /** A lower bound of the source's rate from another measurement, such as its own report. */
  readonly minBytesPerSecond: number
  /** Data that the source may have received without being able to pass it on, because containerd writes a download in large steps. */
  readonly unseenBytes: number
  /** The number of nodes that read from the source. If they all left it, they would share the alternative too. */
  readonly sharers: number
  /** The remaining bytes of the running transfers. */
  readonly remainingBytes: number
  /** The shortest period of waiting from which a rate may be calculated. */
  readonly minWindowMs: number
}

/** The ratio between the lengths of two successive windows in `breakEvenRate`. */
const windowGrowth = 1.5

/**
 * The highest rate that the source has shown just now. No average counts as lower than this, so a source that has recovered, or is
 * leaving TCP's slow start, is not abandoned for its earlier rate. It is at least 1, so callers can divide by it.
 */
export function latestRate({ meter, minWindowMs, minBytesPerSecond, unseenBytes }: RateEvidence): number {
  // Each of the source's downloads can release one step at the same moment. That burst may have taken far longer to arrive there, so it
  // does not count.
  const burstBytes = downloadSlots * unseenBytes
  const recent = [minWindowMs, progressIntervalMs].map((windowMs) => meter.rate(windowMs, -burstBytes) ?? 0)
  return Math.max(1, minBytesPerSecond, ...recent)
}

/**
 * Returns the rate at which an alternative source would finish the pull just as soon as the current one, including the time for the move.
 * It is infinite if no alternative can, or if the source has not been measured for long enough. Callers require a multiple of this
 * rate, such as `sourcePolicy.margin`.
 *
 * If the pull needs `finishMs` more at the current `rate`, the alternative must deliver the same bytes in `finishMs - costMs`:
 *
 *     required rate = rate × sharers × finishMs / (finishMs - costMs)
 *
 * Containerd does not announce its queued layers, so the true remainder is unknown. A pull that has been slow for some time is
 * therefore expected to stay slow for as long again, as in the ski rental problem. Thirty small layers can then justify a move that none
 * of them justifies alone. The function applies that rule to ever longer windows of the past, and returns the lowest result.
 *
 * @param costMs the time that the pull loses by moving
 */
export function breakEvenRate(evidence: RateEvidence, costMs: number): number {
  const { meter, unseenBytes, sharers, remainingBytes, minWindowMs } = evidence
  const latest = latestRate(evidence)
  // As the remaining time approaches the cost, the required rate grows without limit, and a trial for such a rate would be wasted.
  const minFinishMs = costMs * (1 + 1 / sourcePolicy.margin)
  let required = Number.POSITIVE_INFINITY
  for (let windowMs = minWindowMs; ; windowMs *= windowGrowth) {
    const average = meter.rate(windowMs, unseenBytes)
    // The window is now longer than the meter's history.
    if (average === undefined) return required
    const rate = Math.max(latest, average)
    const finishMs = Math.max(windowMs, (remainingBytes * 1000) / rate)
    if (finishMs <= minFinishMs) continue
    required = Math.min(required, (rate * sharers * finishMs) / (finishMs - costMs))
  }
}
