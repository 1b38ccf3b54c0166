import type { PeerId } from '../../core/peer-id.ts'
import { sourcePolicy } from './policy.ts'
import { expectedRate, type RateSample, type Suspect } from './zone-rates.ts'

/** A source that is slow enough for a faster registry to matter. */
export interface Comparison {
  readonly suspect: Suspect
  /** The rate from which the registry is the better source. */
  readonly requiredRate: number
  /** How long the pull has waited for data, and the bytes that its running transfers still need. */
  readonly waitedMs: number
  readonly remainingBytes: number
}

/**
 * Whether a trial has just shown the registry to be the better source. A fallback cannot be undone, so an older rate
 * does not suffice: other downloads may be using the link now.
 */
export function isRegistryFaster(
  { suspect, requiredRate }: Comparison,
  samples: readonly RateSample[],
  nowMs: number,
): boolean {
  return samples.some(
    ({ against, endMs, bytesPerSecond, isFaster = false }) =>
      against === suspect.peerId &&
      nowMs - endMs <= sourcePolicy.freshMs &&
      (isFaster || bytesPerSecond >= requiredRate),
  )
}

/**
 * Whether the registry deserves a trial: the zone has seen it faster than required, or has no confirmed rate while the
 * pull could end too late.
 */
export function needsTrial(
  { suspect, requiredRate, waitedMs, remainingBytes }: Comparison,
  samples: readonly RateSample[],
  self: PeerId,
): boolean {
  const { margin, lateMs } = sourcePolicy
  const { bytesPerSecond, isConfirmed } = expectedRate(samples, self, suspect)
  // If a leader's replacement is slow too, the registry is the likelier cause.
  if (bytesPerSecond >= requiredRate * (suspect.isReplacement ? margin : 1)) return true
  return !isConfirmed && waitedMs + (remainingBytes * 1000) / suspect.bytesPerSecond >= lateMs
}
