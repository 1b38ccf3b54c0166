import { ingestStepBytes, type RegistryProbe } from '../../core/lookup.ts'
import type { RateEvidence } from './break-even.ts'
import { sourcePolicy } from './policy.ts'
import { bestRate, type Knowledge, type Situation } from './situation.ts'

const infinite = Number.POSITIVE_INFINITY

/** Containerd's default for `max_concurrent_downloads`. Each download can hide one step from its node. */
const downloadSlots = 3

/**
 * `registry`: it is clearly faster than the peer. `blob`: it is faster for this blob only, because the leader is busy with
 * others. `trial`: this blob should measure it. `probe`: a probe should.
 */
export type RegistryVerdict = 'registry' | 'blob' | 'trial' | { readonly probe: RegistryProbe }

/**
 * Compares the registry with a transfer's source. A fallback cannot be undone, so it needs a fresh probe. Only without
 * anonymous access does an older rate suffice.
 * @returns undefined if the transfer stays
 */
export function registryVerdict(
  situation: Situation,
  evidence: RateEvidence,
  breakEven: number,
  known: Knowledge,
): RegistryVerdict | undefined {
  const { progress, parent } = situation
  const access = known.registries.repository(progress).access(known.nowMs)
  const { isRunning, probe } = known.registries.registry(progress.registry)
  if (!progress.canFallBack || breakEven === infinite || isRunning || access === 'absent') return undefined
  const { margin, probedMargin } = sourcePolicy
  // A longer path has links that other nodes share without the peer knowing, and that the probe does not cross.
  const isDirect = known.zoneOf(progress.peerId) === undefined && parent?.bottleneck !== 'source'
  const verdict =
    access === 'denied'
      ? unprobedVerdict(situation, evidence, margin * breakEven, known)
      : probedVerdict(situation, evidence, breakEven, isDirect ? probedMargin : margin, known)
  if (verdict !== 'registry' || parent?.isQueued !== true || evidence.unseenBytes === 0) return verdict
  // A leader that is behind with this blob is slow only if all of its downloads together are.
  const leaderRate = (parent.registryRate ?? 0) + (downloadSlots * ingestStepBytes * 1000) / parent.activeMs
  return isDirect && access !== 'denied' && probe.bytesPerSecond >= probedMargin * leaderRate
    ? verdict
    : 'blob'
}

function probedVerdict(
  { progress, timeoutMs }: Situation,
  evidence: RateEvidence,
  breakEven: number,
  margin: number,
  known: Knowledge,
): RegistryVerdict | undefined {
  const { probedMargin, suspiciousPause, calmPause, probeShare } = sourcePolicy
  const required = margin * breakEven
  const { probe, probedFor, bytesPerSecond = 0, reportedRate } = known.registries.registry(progress.registry)
  const repository = known.registries.repository(progress)
  const ageMs = known.nowMs - probe.atMs
  const isFaster = probe.bytesPerSecond >= required
  // A probe that beat the source, but not by the margin, may have competed with those of other nodes, which retry too.
  const isClose = probedMargin * probe.bytesPerSecond >= required
  const isFresh = ageMs <= timeoutMs && repository.access(known.nowMs) === 'serves'
  // The probe has met the margin that this peer set. The estimate may have fluctuated while it ran.
  const isEnough = probedFor === progress.peerId ? isClose : isFaster
  if (isEnough && probe.isSustained && isFresh) return 'registry'
  const bestSeen = Math.max(
    bytesPerSecond,
    reportedRate,
    bestRate(known, undefined, progress.peerId) ?? 0,
    // A leader's steps inflate the peak, so it is compared only with the rate of a link.
    evidence.unseenBytes === 0 ? known.peakRate : 0,
  )
  const isSuspicious = isClose || bestSeen >= required
  // A probe gives up early if the required rate is out of reach, so it says little about a much lower one.
  const isOutdated = required * margin ** 2 < probe.required
  const pause = (isClose ? probe.jitter : 1) * (isSuspicious || isOutdated ? suspiciousPause : calmPause)
  const isDue = isFaster || (isSuspicious && probe.atMs < known.pullBeganMs)
  if (ageMs < Math.max(timeoutMs / 2, isDue ? 0 : pause * probe.durationMs)) return undefined
  return {
    probe: {
      registry: progress.registry,
      repository: progress.repository,
      ...(repository.largest ?? { digest: progress.digest, sizeBytes: undefined }),
      bytesPerSecond: required,
      budgetBytes: evidence.remainingBytes * probeShare,
      isSuspicious,
    },
  }
}

function unprobedVerdict(
  { progress, parent, holders }: Situation,
  evidence: RateEvidence,
  required: number,
  known: Knowledge,
): RegistryVerdict | undefined {
  const { margin, trialAfterMs, minTrialShare, maxTrialShare, forgetMs } = sourcePolicy
  const { peerId, offset, sizeBytes = parent?.sizeBytes ?? offset } = progress
  const record = known.registries.registry(progress.registry)
  const { bytesPerSecond = 0, isMeasured, reportedRate, trialAtMs } = record
  const zone = known.zoneOf(peerId)
  // A leader shares the registry with other downloads. If its replacement is slow too, the registry is the cause.
  if (parent?.bottleneck === 'registry' && evidence.unseenBytes > 0)
    return !parent.isReplacement && Math.max(bytesPerSecond, reportedRate) >= margin * required
      ? 'registry'
      : undefined
  // A parent that cannot pass on what it is downloading has a source that is faster than its own link.
  const isOutrun = parent?.bottleneck === 'link' && zone === undefined && holders().length === 0
  // A peer that has lost most of its own rate is faulty, which justifies a bet on a registry of unknown rate.
  const bet = isMeasured ? 0 : known.peers.of(peerId).peakRate / margin
  const expected = Math.max(bytesPerSecond, bet, Math.min(known.peakRate, isOutrun ? infinite : reportedRate))
  // Unlike a probe, an old rate does not reflect that other transfers are using this node's link.
  if (expected >= Math.max(required, margin * (known.total.rate(evidence.minWindowMs) ?? infinite)))
    return 'registry'
  const rate = evidence.meter.rate(evidence.minWindowMs) ?? infinite
  const isLong =
    evidence.meter.rate(trialAfterMs) !== undefined || evidence.remainingBytes * 1000 > rate * trialAfterMs
  const share = (sizeBytes - offset) / evidence.remainingBytes
  const isUnknown =
    !isMeasured && bytesPerSecond < rate && known.nowMs - trialAtMs > forgetMs && parent === undefined
  // If another peer is about as slow, this node's own link is the bottleneck.
  const isOutlier = (bestRate(known, zone, peerId) ?? infinite) >= required
  return isUnknown && isOutlier && isLong && share >= minTrialShare && share <= maxTrialShare
    ? 'trial'
    : undefined
}
