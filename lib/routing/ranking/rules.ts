/** The rules that move a running transfer, in the order of their precedence. The first verdict applies. */
import type { LeaveReason } from '../../core/leave-reason.ts'
import { progressIntervalMs } from '../../core/lookup.ts'
import type { PeerId } from '../../core/peer-id.ts'
import { type Assessment, starvedRate } from './assessment.ts'
import { provenHolder } from './faster-holder.ts'
import { isSevere } from './penalty.ts'
import { type Comparison, isProvenSlow, provingTrial, trialReason } from './registry-verdict.ts'
import type { Knowledge, Situation } from './situation.ts'
import type { RateSample } from './zone-rates.ts'

export interface Facts extends Situation {
  readonly known: Knowledge
  readonly assessment: Assessment | undefined
  /** The zone's rates of the blob's registry. */
  readonly samples: readonly RateSample[]
  /** See `FollowerVerdict`. */
  readonly lost: LeaveReason | undefined
  readonly backTo: PeerId | undefined
  readonly isMoved: boolean
  readonly blocksLead: boolean
  /** The link is metered and data has arrived recently, so neither a low rate nor a pause counts against the peer. */
  readonly isMetered: boolean
  readonly self: PeerId
  readonly nowMs: number
}

export interface Ruling {
  /** Absent if later rules decide. With `trial`, this node's open trial does, if it needs the request. */
  readonly verdict?:
    | { readonly action: 'ask-load' | 'trial' }
    | { readonly action: 'leave' | 'release'; readonly reason: LeaveReason }
    | { readonly action: 'switch'; readonly reason: LeaveReason; readonly to: PeerId }
  /** A condition that needs I/O. The ruling is void unless it holds. */
  readonly provided?: 'metadata-is-late' | 'registry-works'
  readonly penalty?: { readonly peerId: PeerId; readonly cause: 'slower-than-peer' | 'slower-than-registry' }
  /** Begins, updates or concludes a trial. */
  readonly comparison?: Comparison
}

type Rule = (facts: Facts) => Ruling | false | undefined

const leave = (reason: LeaveReason): Ruling => ({ verdict: { action: 'leave', reason } })
const switchTo = (to: PeerId, reason: LeaveReason = 'slower-than-peer'): Ruling => ({
  verdict: { action: 'switch', reason, to },
})
const causeOf = ({ known, progress, nowMs }: Facts) => known.peers.penaltyOf(progress.peerId, nowMs)?.cause

function isRateJudged(facts: Facts): boolean {
  return !facts.isMetered && !isSevere(causeOf(facts))
}

/** The parent or its root in this zone, if a trial of this pull has found it too slow. */
function provenSlow({
  parent,
  assessment,
  known,
  progress,
  pull,
  samples,
  nowMs,
}: Facts): PeerId | undefined {
  if (assessment?.comparison === undefined) return undefined
  const roots = parent?.root !== undefined && known.zoneOf(parent.root) === undefined ? [parent.root] : []
  return [...roots, progress.peerId].find((one) =>
    samples.some((sample) => isProvenSlow(one, sample, pull.beganMs, nowMs)),
  )
}

/** A rule that compares rates. It waits for the peer's current load, which may excuse a low one. */
const byRate =
  (rule: (assessment: Assessment, facts: Facts) => ReturnType<Rule>): Rule =>
  (facts) =>
    facts.assessment &&
    isRateJudged(facts) &&
    !provenSlow(facts) &&
    loadState(facts) === 'known' &&
    rule(facts.assessment, facts)

/** Whether a trial has shown that the registry is faster than the source, or one is needed. */
export function mayUseRegistry({ assessment, samples, self, nowMs }: Facts): boolean {
  const comparison = assessment?.comparison
  return Boolean(
    comparison && (provingTrial(comparison, samples, nowMs) ?? trialReason(comparison, samples, self)),
  )
}

/** Other nodes may have joined or left the rollout since the peer's response began. */
function loadState(facts: Facts): 'known' | 'requested' | 'outdated' {
  const { assessment, known, progress, timeoutMs, nowMs } = facts
  if (assessment?.kind !== 'link') return 'known'
  const { sharers, loadAtMs, loadAskedMs } = known.peers.of(progress.peerId)
  const isAtRisk = assessment.faster !== undefined || assessment.isSlowRelay || mayUseRegistry(facts)
  const isSharingOutdated =
    sharers > 1 && assessment.comparison !== undefined && nowMs - loadAtMs > 2 * timeoutMs
  if (!(isAtRisk ? nowMs - loadAtMs > timeoutMs / 2 : isSharingOutdated)) return 'known'
  if (nowMs - loadAskedMs < timeoutMs / 2) return 'requested'
  return nowMs - loadAskedMs > 2 * timeoutMs ? 'outdated' : 'known'
}

export const rules: readonly (readonly [name: string, rule: Rule])[] = Object.entries<Rule>({
  'lost-parent': ({ lost, isMetered }) => lost && !(isMetered && lost === 'unresponsive') && leave(lost),

  'late-metadata': ({ progress }) =>
    progress.canFallBack &&
    !progress.hasResponded && {
      verdict: { action: 'release', reason: 'late-metadata' },
      provided: 'metadata-is-late',
    },

  'open-trial': () => ({ verdict: { action: 'trial' } }),

  // A parent's own link is compared with the holders by `faster-holder`.
  'proven-holder'(facts) {
    const { parent, assessment, known, progress } = facts
    const waitsForNearParent =
      parent && assessment?.kind !== 'link' && known.zoneOf(progress.peerId) === undefined
    const to =
      waitsForNearParent && isRateJudged(facts) && provenHolder(facts, starvedRate(facts, known), known)
    return to ? switchTo(to) : undefined
  },

  // A relay is as slow as its root, so it needs no trial of its own.
  'proven-slow'(facts) {
    const peerId = isRateJudged(facts) ? provenSlow(facts) : undefined
    return peerId === undefined ? undefined : { penalty: { peerId, cause: 'slower-than-registry' } }
  },

  'faster-registry': byRate(
    ({ comparison }, { progress: { peerId }, samples, nowMs }) =>
      comparison &&
      provingTrial(comparison, samples, nowMs) && {
        comparison,
        penalty: { peerId, cause: 'slower-than-registry' },
      },
  ),

  'faster-holder': byRate(({ faster }, { progress: { peerId }, parent }) => {
    const isBlamed = faster?.isMeasured === true && (parent?.bottleneck ?? 'link') === 'link'
    return (
      faster && {
        ...switchTo(faster.to),
        ...(isBlamed && { penalty: { peerId, cause: 'slower-than-peer' } }),
      }
    )
  }),

  'slow-relay': byRate(
    ({ isSlowRelay, kind }, { progress: { peerId } }) =>
      isSlowRelay && {
        ...leave('slower-than-peer'),
        ...(kind === 'link' && { penalty: { peerId, cause: 'slower-than-peer' } }),
      },
  ),

  'slow-source': byRate(({ comparison }) => comparison && { comparison }),

  'avoided-peer'(facts) {
    const { parent, progress, holders, known, isMetered } = facts
    const cause = causeOf(facts)
    if (!isSevere(cause)) return undefined
    const near = holders().find((peerId) => known.zoneOf(peerId) === undefined)
    if (near !== undefined && (parent === undefined || isMetered)) return switchTo(near, cause)
    if (isMetered && cause === 'unresponsive') return undefined
    // A follower's steward knows other sources, even if the registry is unusable.
    if (parent !== undefined || holders().length > 0) return leave(cause)
    return progress.canFallBack && { ...leave(cause), provided: 'registry-works' }
  },

  // A parent that learns of the same trial gets time to leave its source first.
  'avoided-root'({ parent, known, isMetered, nowMs }) {
    if (isMetered || parent?.root === undefined || known.zoneOf(parent.root) !== undefined) return undefined
    const { cause, sinceMs = 0 } = known.peers.penaltyOf(parent.root, nowMs) ?? {}
    const hasHadTime = nowMs - parent.askedAgoMs - sinceMs >= progressIntervalMs
    return (
      (cause === 'unresponsive' || (cause === 'slower-than-registry' && hasHadTime)) &&
      leave('source-avoided')
    )
  },

  // A transfer from holders cannot change to a parent, so it ends, and a spool or containerd continues the blob.
  'next-parent'({ isMoved, parent, pull, progress }) {
    if (!isMoved || parent !== undefined) return isMoved && leave('rebalanced')
    const canResume =
      progress.hasResponded && progress.offset > progress.startOffset && pull.mayReadAhead(progress.digest)
    return canResume && { verdict: { action: 'release', reason: 'rebalanced' } }
  },

  // A spool needs no slot.
  'idle-slot': ({ blocksLead, progress: { isSpooled, isAhead } }) =>
    blocksLead && isSpooled && !isAhead && { verdict: { action: 'release', reason: 'slot-needed' } },

  'back-to-parent': ({ backTo }) => (backTo === undefined ? undefined : switchTo(backTo)),

  'outdated-load': (facts) =>
    isRateJudged(facts) && loadState(facts) === 'outdated' && { verdict: { action: 'ask-load' } },
})
