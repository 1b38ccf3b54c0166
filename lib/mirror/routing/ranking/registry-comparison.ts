import type { PeerId } from '../../../base/core/peer-id.ts'
import { sourcePolicy } from './policy.ts'
import { expectedRate, isIndependent, type RateSample, type Suspect, trialRate } from './zone-rates.ts'

/** A source that is slow enough for a faster registry to matter. */
export interface Comparison {
  readonly suspect: Suspect
  /** The rate from which the registry is the better source. */
  readonly requiredRate: number
  /** How long the pull has waited for data, the bytes that it still needs, and their rate from all sources. */
  readonly waitedMs: number
  readonly remainingBytes: number
  readonly pullRate: number
  readonly pullBeganMs: number
  /** When the pull became clearly slower than it had been, if it did. */
  readonly slowedMs?: number | undefined
  /** Another peer may do better, or nodes are overloaded, so the source's rate says little about the registry. */
  readonly isInconclusive: boolean
  /**
   * Present if the suspect is a leader that a slow uplink would explain, because it has neither stalled nor slowed down:
   * the download rate for its capacity test.
   */
  readonly steadyRate?: number | undefined
}

/** Whether a trial of this pull has found a peer too slow. That holds for all nodes, because each would otherwise pay for its own. */
export function isProvenSlow(
  peerId: PeerId,
  { against, endMs, isFaster }: RateSample,
  pullBeganMs: number,
  nowMs: number,
): boolean {
  return (
    against === peerId && isFaster === true && endMs >= pullBeganMs && nowMs - endMs <= sourcePolicy.trialMs
  )
}

/**
 * The trial that has just shown the registry to be the better source. A fallback cannot be undone, so an older rate
 * does not suffice: other downloads may be using the link now.
 */
export function provingTrial(
  { suspect, requiredRate, pullBeganMs }: Comparison,
  samples: readonly RateSample[],
  nowMs: number,
): RateSample | undefined {
  return samples.find((sample) => {
    const { against, endMs, bytesPerSecond } = sample
    // A leader may be slow because the registry's link has become slow since the previous pull.
    const isFresh = nowMs - endMs <= sourcePolicy.freshMs && (endMs >= pullBeganMs || suspect.kind === 'link')
    const suffices = against === suspect.peerId && isFresh && bytesPerSecond >= requiredRate
    return suffices || isProvenSlow(suspect.peerId, sample, pullBeganMs, nowMs)
  })
}

/**
 * `expected`: the zone has seen the registry faster than required. Otherwise the pull could end too late, and the zone has no
 * confirmed rate (`unknown`), or only one that may no longer hold (`outdated`).
 */
export type TrialReason = 'expected' | 'unknown' | 'outdated'

/** Estimates the pull's total download time: the time so far, plus the remaining bytes at the current rate. */
export function estimatedPullMs({
  waitedMs,
  remainingBytes,
  pullRate,
}: Pick<Comparison, 'waitedMs' | 'remainingBytes' | 'pullRate'>): number {
  return waitedMs + (remainingBytes * 1000) / pullRate
}

/** Why the registry deserves a trial, if it does. */
export function trialReason(
  comparison: Comparison,
  samples: readonly RateSample[],
  self: PeerId,
): TrialReason | undefined {
  const { suspect, requiredRate, pullBeganMs, slowedMs } = comparison
  const { margin, lateMs } = sourcePolicy
  // A trial beside a fast source shares the node's link, and shows only that the registry does not beat that source.
  const isCurrent = ({ isMeasured, endMs, against, node }: RateSample) =>
    isMeasured &&
    isIndependent(node, suspect) &&
    endMs >= (against === undefined ? pullBeganMs : (slowedMs ?? pullBeganMs))
  // A leader that waits for the registry and another node's trial are two nodes that see it slow now, whatever it was before.
  const confirms = (sample: RateSample) =>
    sample.against !== undefined && isCurrent(sample) && trialRate(sample) < requiredRate
  if (suspect.kind === 'waiting' && samples.some(confirms)) return undefined
  const { bytesPerSecond, isConfirmed } = expectedRate(samples, self, suspect, pullBeganMs)
  // If a leader's replacement is slow too, the registry is the likelier cause.
  if (bytesPerSecond >= requiredRate * (suspect.isReplacement ? margin : 1)) return 'expected'
  if (suspect.isRelay || estimatedPullMs(comparison) < lateMs) return undefined
  if (!isConfirmed) return 'unknown'
  if (!suspect.isNearHolder && !suspect.isSelf && slowedMs === undefined) return undefined
  return samples.some(isCurrent) ? undefined : 'outdated'
}
