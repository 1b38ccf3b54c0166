import type { PeerId } from '../../../base/core/peer-id.ts'
import { breakEvenRate, latestRate } from './break-even.ts'
import { sourcePolicy } from './policy.ts'
import type { Pull } from './pulls.ts'
import { type Comparison, estimatedPullMs, trialReason } from './registry-comparison.ts'
import type { RateSample } from './zone-rates.ts'

/**
 * Compares this node's own mirror with the registry, if its lack of CPU time could make a pull too late. No peer would do
 * better, but containerd does not compete with pods for the CPU. Only a trial shows whether it is any faster by itself.
 * @param remainingBytes see `Knowledge`
 */
export function compareOwnRate(pull: Pull, self: PeerId, remainingBytes: number): Comparison | undefined {
  const { measuredMs, farCostMs, margin, lateMs } = sourcePolicy
  const evidence = {
    meter: pull.total,
    remainingBytes,
    minWindowMs: measuredMs,
    // A starved thread works in bursts, so one slow second proves little.
    minBytesPerSecond: pull.total.rate(Math.min(farCostMs, pull.total.waitedMs)) ?? 0,
    unseenBytes: 0,
    sharers: 1,
  }
  const bytesPerSecond = latestRate(evidence)
  const comparison: Comparison = {
    suspect: {
      peerId: self,
      isSelf: true,
      kind: 'link',
      bytesPerSecond,
      uploadRate: bytesPerSecond,
      averageRate: 0,
      isReplacement: false,
    },
    // A starved node sees a trial's end late, so the trial understates the registry, and needs little margin.
    requiredRate: (1 + 1 / margin) * breakEvenRate(evidence, farCostMs),
    waitedMs: pull.total.waitedMs,
    remainingBytes,
    pullRate: bytesPerSecond,
    pullBeganMs: pull.beganMs,
    isInconclusive: false,
  }
  return Number.isFinite(comparison.requiredRate) && estimatedPullMs(comparison) >= lateMs
    ? comparison
    : undefined
}

/**
 * Whether a pull's transfers pause while a trial is prepared, because they would take the CPU time that the preparation needs.
 * Without a list of containerd's queue, a trial can only take a running transfer's blob.
 */
export function needsPause(pull: Pull, comparison: Comparison, samples: readonly RateSample[]): boolean {
  const { isSelf, peerId } = comparison.suspect
  if (!isSelf || pull.hasPaused || !pull.hasQueue || pull.isListStale) return false
  return trialReason(comparison, samples, peerId) !== undefined
}
