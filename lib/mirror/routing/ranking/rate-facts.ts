import { downloadSlots, ingestStepBytes } from '../../../base/core/lookup.ts'
import { breakEvenRate, latestRate, type RateEvidence } from './break-even.ts'
import { equallySlowRoot, fasterHolder, isSlowRelay } from './faster-holder.ts'
import { sourcePolicy } from './policy.ts'
import type { Pull } from './pulls.ts'
import { type Comparison, estimatedPullMs } from './registry-comparison.ts'
import type { Knowledge, Situation } from './situation.ts'
import type { Suspect } from './zone-rates.ts'

const infinite = Number.POSITIVE_INFINITY

type SuspectRates = RateEvidence & Pick<Suspect, 'kind'>

/** How a transfer's source compares with its alternatives. `rules.ts` draws the conclusions. */
export interface RateFacts extends Pick<Suspect, 'kind'> {
  readonly faster: ReturnType<typeof fasterHolder>
  readonly isSlowRelay: boolean
  /** The pull could end too late, and enough of it remains to repay a move within the zone. */
  readonly isLong: boolean
  /** Present if the source is slow enough for the registry to matter. */
  readonly comparison: Comparison | undefined
}

/** Undefined while the peer cannot be blamed for the delay. */
export function rateFacts(situation: Situation, known: Knowledge, nowMs: number): RateFacts | undefined {
  const { progress, parent } = situation
  const evidence = evidenceOf(situation, known, nowMs)
  if (evidence === undefined) return undefined
  // A parent that waits for its own source gets time to leave that source first.
  const factor = parent?.bottleneck === 'source' ? 3 : 1
  const patient = { ...evidence, minWindowMs: factor * evidence.minWindowMs }
  // Transfers from other peers may be filling this node's link, so an alternative must beat all of them together.
  const totalRate = latestRate({ ...evidence, meter: situation.pull.total, minBytesPerSecond: 0 })
  const far = Math.max(totalRate, breakEvenRate(patient, factor * sourcePolicy.farCostMs))
  const near = Math.max(totalRate, breakEvenRate(evidence, sourcePolicy.nearCostMs))
  const pullRate = Math.max(latestRate(patient), totalRate)
  const pullMs = estimatedPullMs({ ...evidence, waitedMs: situation.pull.total.waitedMs, pullRate })
  // Equal rates can be a coincidence, on which a pull that could end too late must not rely.
  const slowRoot = pullMs < sourcePolicy.lateMs ? equallySlowRoot(situation, known) : undefined
  return {
    kind: evidence.kind,
    isLong: near < infinite && progress.canFallBack && pullMs >= sourcePolicy.lateMs,
    faster: fasterHolder(situation, near, far, known, slowRoot),
    isSlowRelay: slowRoot === undefined && isSlowRelay(situation, near, known),
    comparison:
      far < infinite && progress.canFallBack
        ? compare(situation, known, patient, far, totalRate, nowMs)
        : undefined,
  }
}

/** The break-even rate within the zone, after the parent has had one timeout to replace its own source. */
export function starvedRate({ pull, timeoutMs }: Situation, { remainingBytes }: Knowledge): number {
  const evidence = { meter: pull.total, remainingBytes, minWindowMs: 2 * timeoutMs, minBytesPerSecond: 0 }
  return breakEvenRate({ ...evidence, unseenBytes: 0, sharers: 1 }, sourcePolicy.nearCostMs)
}

function evidenceOf(
  { progress, pull, parent, timeoutMs, distanceMs }: Situation,
  { peers, remainingBytes }: Knowledge,
  nowMs: number,
): SuspectRates | undefined {
  if (parent?.bottleneck === 'elsewhere') return undefined
  const { meter, sharers, uploadRate } = peers.of(progress.peerId)
  const common = { remainingBytes, minWindowMs: timeoutMs + sourcePolicy.slowStartRoundTrips * distanceMs }
  // A leader's steps alternate with pauses, in which its link is no faster.
  const isLeaderPause = parent?.bottleneck === 'registry' && nowMs - meter.updatedMs < timeoutMs
  const rate = uploadRate === undefined ? undefined : meter.rate(timeoutMs)
  if (parent === undefined || parent.bottleneck === 'link' || (isLeaderPause && rate !== undefined)) {
    if (rate === undefined) return undefined
    return { ...common, meter, minBytesPerSecond: rate, unseenBytes: 0, sharers, kind: 'link' }
  }
  const minBytesPerSecond =
    parent.bottleneck === 'source'
      ? parent.bytesPerSecond
      : usefulRate(parent.leaderRate, pull, remainingBytes, nowMs)
  const unseenBytes = Math.min(ingestStepBytes, remainingBytes)
  return { ...common, meter: pull.total, minBytesPerSecond, unseenBytes, sharers: 1, kind: 'waiting' }
}

/** A leader that could have fetched the rest of the pull since its last data is busy with layers that this node does not need. */
function usefulRate(leaderRate: number, pull: Pull, remainingBytes: number, nowMs: number): number {
  if (leaderRate === infinite || !pull.hasQueue || pull.recentlyListed(nowMs) === undefined) return leaderRate
  const idleMs = pull.total.sinceFasterMs(0) ?? pull.total.waitedMs
  return Math.min(leaderRate, (remainingBytes * 1000) / Math.max(1, idleMs))
}

function compare(
  { progress: { peerId }, pull, parent, isOverloaded, distanceMs }: Situation,
  { zoneOf, peers }: Knowledge,
  evidence: SuspectRates,
  breakEven: number,
  totalRate: number,
  nowMs: number,
): Comparison {
  const { margin, trialMargin, lateMs, slowStartRoundTrips, measuredMs } = sourcePolicy
  const isNear = zoneOf(peerId) === undefined
  // A longer path has links that other nodes share without the peer knowing, and that a trial does not cross.
  const isDirect = isNear && parent?.bottleneck !== 'source' && !isOverloaded
  const bytesPerSecond = latestRate(evidence)
  const isRelay = parent?.root !== undefined && zoneOf(parent.root) === undefined
  const pullRate = Math.max(bytesPerSecond, totalRate)
  const slowForMs = pull.total.sinceFasterMs(margin * pullRate, downloadSlots * ingestStepBytes)
  const dataAtMs = Math.max(peers.of(peerId).receivedAtMs, pull.relayedAtMs.get(peerId) ?? -infinite)
  // A hung download looks like a slow one between two steps. The other half of the time is needed to replace it.
  const waitedMs = Math.max(Math.min(pull.total.waitedMs, nowMs - dataAtMs), parent?.leaderWaitedMs ?? 0)
  const isStalled = waitedMs >= lateMs / 2
  const isSteady =
    evidence.kind === 'waiting' && parent?.bottleneck === 'registry' && !isStalled && slowForMs === undefined
  // Over a longer round trip, a test would end during TCP's slow start.
  const isTestable = slowStartRoundTrips * distanceMs < measuredMs
  return {
    suspect: {
      peerId,
      kind: evidence.kind,
      bytesPerSecond,
      uploadRate: bytesPerSecond * evidence.sharers,
      // This node's own link may be slower than the leader's.
      averageRate: Math.round(Math.min(parent?.averageRate ?? 0, bytesPerSecond)),
      isRelay,
      isFollower: parent?.bottleneck === 'source',
      isNearHolder: isNear && parent === undefined,
      isFar: !isNear,
      isReplacement: parent?.isReplacement === true,
    },
    requiredRate: (isDirect ? trialMargin : margin) * breakEven,
    waitedMs: pull.total.waitedMs,
    remainingBytes: evidence.remainingBytes,
    isInconclusive: isOverloaded || pull.load.isStarved || isRelay,
    pullBeganMs: pull.beganMs,
    slowedMs: slowForMs === undefined ? undefined : pull.total.updatedMs - slowForMs,
    pullRate,
    steadyRate: isSteady && isTestable ? bytesPerSecond : undefined,
  }
}
