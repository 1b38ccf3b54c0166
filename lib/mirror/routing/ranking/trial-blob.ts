import type { Digest } from '../../../base/core/digest.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { sourcePolicy } from './policy.ts'
import { type Comparison, estimatedPullMs, type TrialReason, trialReason } from './registry-comparison.ts'
import { expectedRate, isIndependent, type RateSample } from './zone-rates.ts'

/** A blob that containerd is waiting for, and its missing bytes. */
export interface PendingBlob {
  readonly digest: Digest
  readonly remainingBytes: number
  /** Data that has arrived but not reached containerd, so that the registry would send it again. */
  readonly heldBytes?: number
  /** Its transfer is expected to end before the next progress report, at which a trial could take it over. */
  readonly isEnding?: boolean
}

/** The pull's previous trial, whose result was unclear. */
export interface UnclearTrial {
  readonly sizeBytes: number
  readonly durationMs: number
}

export interface TrialFacts {
  readonly comparison: Comparison
  readonly samples: readonly RateSample[]
  readonly self: PeerId
  /** The part of a download's time in which no data may flow. */
  readonly overheadMs: number
  /** The time that a new connection to the registry needs to reach its rate. */
  readonly slowStartMs: number
  readonly unclear: UnclearTrial | undefined
  /** The suspect is not the bottleneck. */
  readonly isExcused: boolean
  /** Counts the zones that may run this trial, and that therefore divide `trialShare`. */
  readonly zones: () => number
}

export interface TrialBlob extends PendingBlob {
  readonly isCheap: boolean
  readonly isSpeculative: boolean
  /** It is too large to spend on an excused suspect. */
  readonly needsEvidence: boolean
  /** See `TrialPlan.substitutes`. */
  readonly substitutes: readonly PendingBlob[]
}

/**
 * Chooses the cheapest blob that gives a result: one that takes long enough to be measured if the registry is no faster
 * than the source and shares a link with it. The registry may be far slower, so an unknown one gets a small blob first.
 * @returns undefined if no trial is needed, or if none is worth its blob
 */
export function chooseTrialBlob(choices: readonly PendingBlob[], facts: TrialFacts): TrialBlob | undefined {
  const { comparison, samples, self, overheadMs, unclear } = facts
  const { farCostMs, margin, trialMargin, burstBytes } = sourcePolicy
  const { suspect, remainingBytes, pullRate } = comparison
  const reason = trialReason(comparison, samples, self)
  // If a leader's replacement is slow too, the registry is the likelier cause, so it gets a single cheap trial.
  if (reason === undefined || (suspect.isReplacement && unclear !== undefined)) return undefined
  const trialShare = sourcePolicy.trialShare / Math.min(facts.zones(), margin)
  // A leader shows that the registry is at least as fast as it is. A follower may be passing on a holder's data.
  const leaderRate = suspect.kind === 'link' || suspect.isFollower ? 0 : suspect.bytesPerSecond
  const seenRate = Math.max(suspect.averageRate, ...samples.map(({ bytesPerSecond }) => bytesPerSecond))
  const measuredMs = sourcePolicy.measuredMs + overheadMs
  const significantBytes = (suspect.bytesPerSecond * measuredMs) / 2000
  const shareBytes = remainingBytes * trialShare
  const safeBytes = (Math.max(leaderRate, seenRate) * farCostMs) / 1000
  // A starved mirror is still fast for a small blob, so a trial can beat it only if it outlasts its own overhead.
  const decisiveBytes = (trialMargin * comparison.requiredRate * overheadMs) / 1000
  if (suspect.isSelf && unclear !== undefined && unclear.sizeBytes >= decisiveBytes) return undefined
  const wanted = Math.max(
    burstBytes,
    suspect.isSelf
      ? Math.max(shareBytes, Math.min(decisiveBytes, safeBytes))
      : Math.min(significantBytes, shareBytes, safeBytes),
  )
  const cheapBytes = Math.max(burstBytes, margin * sourcePolicy.trialShare * remainingBytes)
  const minBytes = 1.25 * (unclear?.sizeBytes ?? 0)
  // A measured rate may be outdated, but the pull must not take much longer if it still holds.
  const isBounded = reason !== 'expected' && samples.some(({ isMeasured }) => isMeasured)
  // A faster rate in the zone's past is evidence. A small blob needs none, and also finds a route that only the leader has.
  const freeBytes = reason === 'expected' ? Number.POSITIVE_INFINITY : trialMargin * shareBytes
  const maxBytes = Math.min(
    facts.isExcused || (suspect.isSelf && reason === 'outdated') ? freeBytes : Number.POSITIVE_INFINITY,
    isBounded
      ? Math.max(burstBytes, (trialMargin * seenRate * remainingBytes) / pullRate)
      : Number.POSITIVE_INFINITY,
    !suspect.isReplacement && isWorthAnyBlob(reason, facts) ? Number.POSITIVE_INFINITY : cheapBytes,
  )
  // A blob that is too small costs only another trial.
  const distance = ({ remainingBytes: bytes }: PendingBlob) =>
    Math.abs(Math.log(bytes / wanted)) * (bytes > wanted ? 1.5 : 1)
  const [best, ...others] = choices
    .filter(({ isEnding }) => !isEnding)
    .map(({ digest, remainingBytes, heldBytes = 0 }) => ({
      digest,
      remainingBytes: remainingBytes + heldBytes,
    }))
    .filter(({ remainingBytes: bytes }) => bytes > minBytes && bytes <= maxBytes)
    .sort((a, b) => distance(a) - distance(b))
  if (best === undefined) return undefined
  const suits = ({ remainingBytes: bytes }: PendingBlob) =>
    bytes >= Math.min(best.remainingBytes, decisiveBytes) &&
    bytes <= Math.max(best.remainingBytes, Math.min(cheapBytes, freeBytes))
  return {
    ...best,
    needsEvidence: best.remainingBytes > freeBytes,
    isCheap: best.remainingBytes <= cheapBytes,
    // Nothing speaks for the registry, and it may need far longer for this blob than the source.
    isSpeculative: reason !== 'expected' && best.remainingBytes > margin * wanted,
    substitutes: suspect.isSelf ? others.filter(suits) : [],
  }
}

/** An expensive blob is spent only to keep a pull from being too late, and only once to learn a zone's rate. */
function isWorthAnyBlob(
  reason: TrialReason,
  { comparison, samples, self, overheadMs, slowStartMs, unclear }: TrialFacts,
): boolean {
  const { suspect, pullRate, remainingBytes } = comparison
  // A trial saves at most the time that is left, however late the pull already is.
  const repaysMove = (remainingBytes * 1000) / pullRate > sourcePolicy.farCostMs
  if (reason === 'outdated' || !repaysMove) return false
  // A suspect that uploads measurably faster than it has downloaded was limited by the registry, not by its own link.
  const showsRegistry = (node: PeerId, bytesPerSecond: number) =>
    isIndependent(node, suspect) ||
    (suspect.kind === 'link' && bytesPerSecond * (1 + 1 / sourcePolicy.margin) <= suspect.uploadRate)
  const isAnswer = ({ node, against, isMeasured, bytesPerSecond }: RateSample) =>
    isMeasured && (against !== undefined || showsRegistry(node, bytesPerSecond))
  // An unclear trial of this pull that outlasted its overhead suggests that the registry is not far faster than required.
  // One that ended during TCP's slow start shows only the round trip, so it counts only beside another explanation.
  const minMs = Math.max(overheadMs / 2, hasOtherExplanation(comparison) ? 0 : slowStartMs)
  const trials = samples.filter(
    ({ against, endMs }) => against !== undefined && endMs >= comparison.pullBeganMs,
  )
  const longestMs = Math.max(unclear?.durationMs ?? 0, ...trials.map(({ durationMs }) => durationMs))
  if (reason === 'unknown') return longestMs <= minMs && !samples.some(isAnswer)
  const { lateMs, margin } = sourcePolicy
  const expected = expectedRate(samples, self, suspect, comparison.pullBeganMs).bytesPerSecond
  if (comparison.isInconclusive && expected < margin * comparison.requiredRate) return false
  return estimatedPullMs(comparison) * (1 - pullRate / expected) >= lateMs
}

/** Whether overload or a slow uplink would explain the source's rate, and no capacity test can tell. */
function hasOtherExplanation({ suspect, slowedMs, steadyRate, isInconclusive }: Comparison): boolean {
  if (suspect.isSelf || isInconclusive) return true
  if (slowedMs !== undefined) return false
  return suspect.isFar === true || (suspect.kind === 'waiting' && steadyRate === undefined)
}
