/** The rules for a running transfer, in the order of their precedence. The first rule that applies decides. */
import type { LeaveReason } from '../../../base/core/leave-reason.ts'
import { type Candidate, progressIntervalMs, type TransferDecision } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { provenHolder, untriedHolder } from './faster-holder.ts'
import { isSevere } from './penalty.ts'
import { type RateFacts, starvedRate } from './rate-facts.ts'
import { type Comparison, isProvenSlow, provingTrial, trialReason } from './registry-comparison.ts'
import { canResume, type Knowledge, type Situation } from './situation.ts'
import type { TrialStep } from './trial.ts'
import type { RateSample } from './zone-rates.ts'

/** The state of a pull's read-ahead. */
export interface SpoolFacts {
  /** Containerd waits for the disk, which therefore cannot write the data twice. */
  readonly isDiskBound: boolean
  readonly isReadAheadDue: () => boolean
}

/** Facts that are costly, or that need I/O, are functions. Only a rule that depends on one calls it. */
export interface Facts extends Situation, SpoolFacts {
  readonly known: Knowledge
  readonly rates: RateFacts | undefined
  /** Present instead of `rates` if this node's lack of CPU time slows the pull enough for the registry to matter. */
  readonly ownComparison: Comparison | undefined
  /** The zone's rates of the blob's registry. */
  readonly samples: readonly RateSample[]
  /** See `FlightFacts`. */
  readonly lost: LeaveReason | undefined
  readonly backTo: PeerId | undefined
  readonly isMoved: boolean
  readonly blocksLead: boolean
  readonly isRoleEnded: boolean
  /** Membership has declared the peer dead. A peer that has left may only be reloading, and has the usual timeouts. */
  readonly isDead: boolean
  /** The peer has sent nothing to any request of this node for a parent's timeout. */
  readonly isSilent: boolean
  readonly isFlowing: boolean
  /** Undefined if the peer cannot be used. */
  readonly candidateOf: (peerId: PeerId) => Candidate | undefined
  readonly isMetadataLate: () => Promise<boolean>
  readonly canRegistryReplace: () => Promise<boolean>
  /** Whether this node could run a trial. */
  readonly canTryRegistry: () => Promise<boolean>
  /** Advances this node's open trial, and returns the step that it needs from the request. */
  readonly trialStep: () => Promise<TrialStep | undefined>
  /** The link is metered and data has arrived recently, so neither a low rate nor a pause counts against the peer. */
  readonly isMetered: boolean
  readonly self: PeerId
  readonly nowMs: number
}

/** The decision for the worker, and its effects in the control plane. */
export interface RuleResult {
  readonly decision: TransferDecision
  readonly penalty?: { readonly peerId: PeerId; readonly cause: 'slower-than-peer' | 'slower-than-registry' }
  /** Begins, updates or concludes a trial. */
  readonly comparison?: Comparison
}

type RuleOutcome = RuleResult | false | undefined
type Rule = (facts: Facts) => RuleOutcome | Promise<RuleOutcome>

const leave = (reason: LeaveReason): RuleResult => ({ decision: { action: 'leave', reason } })
const release = (reason: LeaveReason): RuleResult => ({ decision: { action: 'release', reason } })

function stay({ isFlowing, isReadAheadDue }: Facts): RuleResult {
  return { decision: { action: 'stay', isFlowing, ...(isReadAheadDue() && { readsAhead: true }) } }
}

function switchTo(
  facts: Facts,
  peerId: PeerId,
  reason: LeaveReason = 'slower-than-peer',
): RuleResult | undefined {
  const to = facts.candidateOf(peerId)
  return to && { decision: { action: 'switch', reason, to } }
}

/** Ends containerd's request. A spool needs no slot, so its transfer continues. */
function freeSlot({ progress: { isSpooled, bytes } }: Facts, reason: LeaveReason): RuleResult {
  return isSpooled ? { decision: { action: 'detach', reason, isFlowing: bytes > 0 } } : release(reason)
}

/** Leaves a peer to which the registry is preferred. Undefined if no other source works. */
async function avoid(
  facts: Facts,
  cause: 'unresponsive' | 'slower-than-registry',
): Promise<RuleResult | undefined> {
  const { parent, progress, known, isMetered } = facts
  const holders = facts.holders().filter((peerId) => peerId !== progress.peerId)
  const near = holders.find((peerId) => known.zoneOf(peerId) === undefined)
  if (near !== undefined && (parent === undefined || isMetered)) return switchTo(facts, near, cause)
  if (isMetered && cause === 'unresponsive') return undefined
  // A follower's steward knows other sources, even if the registry is unusable.
  if (parent !== undefined || holders.length > 0) return leave(cause)
  return progress.canFallBack && (await facts.canRegistryReplace()) ? leave(cause) : undefined
}

/** Penalizes the peer or its root after a trial. A parent gets time to leave that root first: see `avoided-root`. */
async function preferRegistry(facts: Facts, peerId: PeerId): Promise<RuleResult> {
  const cause = 'slower-than-registry'
  const left = peerId === facts.progress.peerId ? await avoid(facts, cause) : undefined
  return { ...(left ?? stay(facts)), penalty: { peerId, cause } }
}

const isWaiting = ({ progress }: Facts) => progress.waitedMs >= progressIntervalMs / 2
const causeOf = ({ known, progress, nowMs }: Facts) => known.peers.penaltyOf(progress.peerId, nowMs)?.cause
const comparesRates = (facts: Facts) => !facts.isMetered && !isSevere(causeOf(facts))

/** The parent or its root in this zone, if a trial of this pull has found it too slow. */
function provenSlow(facts: Facts): PeerId | undefined {
  const { parent, rates, known, progress, pull, samples, nowMs } = facts
  // Only a measured peer that delivers is excused. The pull's rate alone may be that of the peer's replacement.
  const isUnexcused = progress.canFallBack && isWaiting(facts) && (rates === undefined || !facts.isFlowing)
  if (rates?.comparison === undefined && !isUnexcused) return undefined
  const roots = parent?.root !== undefined && known.zoneOf(parent.root) === undefined ? [parent.root] : []
  return [...roots, progress.peerId].find((one) =>
    samples.some((sample) => isProvenSlow(one, sample, pull.beganMs, nowMs)),
  )
}

/** A comparison waits for the peer's current load, which may excuse a low rate. */
const isRateKnown = (facts: Facts) =>
  comparesRates(facts) && !provenSlow(facts) && loadState(facts) === 'known'

/** A rule that compares rates. */
const byRate =
  (rule: (rates: RateFacts, facts: Facts) => ReturnType<Rule>): Rule =>
  (facts) =>
    facts.rates && isRateKnown(facts) && rule(facts.rates, facts)

/** Whether a trial has shown that the registry is faster than the source, or one is needed. */
export function mayUseRegistry({ rates, ownComparison, samples, self, nowMs }: Facts): boolean {
  const comparison = ownComparison ?? rates?.comparison
  return Boolean(
    comparison && (provingTrial(comparison, samples, nowMs) ?? trialReason(comparison, samples, self)),
  )
}

/** Whether the next report compares the source's rate, so that the pull's remaining time must include its queued layers. */
export function needsQueue({ rates, parent, pull, timeoutMs }: Facts): boolean {
  const isLeaderDue =
    parent?.bottleneck === 'registry' && pull.total.waitedMs + progressIntervalMs >= timeoutMs
  return pull.load.isBottleneck || rates?.kind === 'link' || (rates !== undefined && isLeaderDue)
}

/** Other nodes may have joined or left the rollout since the peer's response began. */
function loadState(facts: Facts): 'known' | 'requested' | 'outdated' {
  const { rates, known, progress, timeoutMs, nowMs } = facts
  if (rates?.kind !== 'link') return 'known'
  const { sharers, loadAtMs, loadAskedMs } = known.peers.of(progress.peerId)
  const isAtRisk = rates.faster !== undefined || rates.isSlowRelay || mayUseRegistry(facts)
  const isSharingOutdated = sharers > 1 && rates.comparison !== undefined && nowMs - loadAtMs > 2 * timeoutMs
  if (!(isAtRisk ? nowMs - loadAtMs > timeoutMs / 2 : isSharingOutdated)) return 'known'
  if (nowMs - loadAskedMs < timeoutMs / 2) return 'requested'
  return nowMs - loadAskedMs > 2 * timeoutMs ? 'outdated' : 'known'
}

export const rules = {
  'slow-disk': ({ isDiskBound, progress }) => isDiskBound && progress.isSpooled && release('reassigned'),

  'lost-parent': ({ lost, isMetered }) => lost && !(isMetered && lost === 'unresponsive') && leave(lost),

  // A peer that still delivers is kept, because only its probes may be failing.
  'dead-peer': (facts) =>
    facts.isDead && facts.isSilent && isWaiting(facts) && !facts.isMetered && leave('unresponsive'),

  // No rule can evaluate a parent without its status. A repeated request claims a new role, and blames no peer.
  'ended-role'(facts) {
    if (!facts.isRoleEnded || !isWaiting(facts)) return undefined
    return canResume(facts.progress) ? release('reassigned') : facts.isSilent && leave('reassigned')
  },

  'late-metadata': async ({ progress, isMetadataLate }) =>
    progress.canFallBack && !progress.hasResponded && (await isMetadataLate()) && release('late-metadata'),

  'starved-node': async ({ pull, progress, nowMs, canTryRegistry }) =>
    nowMs < pull.bypassedUntilMs &&
    progress.canFallBack &&
    (await canTryRegistry()) &&
    release('cpu-starved'),

  async 'open-trial'(facts) {
    const step = await facts.trialStep()
    return step === 'requeue'
      ? { decision: { action: step, reason: 'trial' } }
      : step && freeSlot(facts, 'trial')
  },

  // A parent's own link is compared with the holders by `faster-holder`.
  'proven-holder'(facts) {
    const { parent, rates, known, progress, pull } = facts
    if (pull.load.isBottleneck) return undefined
    const waitsForNearParent = parent && rates?.kind !== 'link' && known.zoneOf(progress.peerId) === undefined
    const to =
      waitsForNearParent && comparesRates(facts) && provenHolder(facts, starvedRate(facts, known), known)
    return to ? switchTo(facts, to) : undefined
  },

  // A relay is as slow as its root, so it needs no trial of its own.
  'proven-slow'(facts) {
    const peerId = comparesRates(facts) ? provenSlow(facts) : undefined
    return peerId && !facts.known.peers.isSkipped(peerId, facts.nowMs) && preferRegistry(facts, peerId)
  },

  'faster-registry': byRate(
    async ({ comparison }, facts) =>
      comparison &&
      provingTrial(comparison, facts.samples, facts.nowMs) && {
        ...(await preferRegistry(facts, facts.progress.peerId)),
        comparison,
      },
  ),

  'faster-holder': byRate(({ faster }, facts) => {
    const { peerId } = facts.progress
    const isBlamed = faster?.isMeasured === true && (facts.parent?.bottleneck ?? 'link') === 'link'
    const result = faster && switchTo(facts, faster.to)
    return result && { ...result, ...(isBlamed && { penalty: { peerId, cause: 'slower-than-peer' } }) }
  }),

  'slow-relay': byRate(
    ({ isSlowRelay, kind }, { progress: { peerId } }) =>
      isSlowRelay && {
        ...leave('slower-than-peer'),
        ...(kind === 'link' && { penalty: { peerId, cause: 'slower-than-peer' } }),
      },
  ),

  'avoided-peer'(facts) {
    const cause = causeOf(facts)
    return isSevere(cause) && avoid(facts, cause)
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
  'next-parent'(facts) {
    const { isMoved, parent, pull, progress } = facts
    if (!isMoved || parent !== undefined) return isMoved && leave('rebalanced')
    return canResume(progress) && pull.mayReadAhead(progress.digest) && release('rebalanced')
  },

  'idle-slot': (facts) =>
    facts.blocksLead && facts.progress.isSpooled && !facts.progress.isAhead && freeSlot(facts, 'slot-needed'),

  'back-to-parent': (facts) => facts.backTo !== undefined && switchTo(facts, facts.backTo),

  'untried-holder': byRate(async ({ isLong }, facts) => {
    const to = isLong ? untriedHolder(facts, facts.known) : undefined
    if (to === undefined) return undefined
    // The registry is measured first, because all holders may be behind one slow network.
    if (mayUseRegistry(facts) && (await facts.canRegistryReplace()) && (await facts.canTryRegistry()))
      return undefined
    return switchTo(facts, to)
  }),

  'outdated-load': (facts) =>
    comparesRates(facts) &&
    loadState(facts) === 'outdated' && { decision: { action: 'ask-load', isFlowing: facts.isFlowing } },

  'slow-source'(facts) {
    const comparison = facts.ownComparison ?? (isRateKnown(facts) ? facts.rates?.comparison : undefined)
    return comparison && { ...stay(facts), comparison }
  },
} satisfies Record<string, Rule>

export type RuleName = keyof typeof rules

/** The result of the first rule that applies, and its name. If no rule applies, the transfer stays. */
export async function decide(facts: Facts): Promise<RuleResult & { readonly rule?: RuleName }> {
  for (const [rule, apply] of Object.entries(rules) as [RuleName, Rule][]) {
    const outcome = apply(facts)
    const result = outcome && (await outcome)
    if (result) return { ...result, rule }
  }
  return stay(facts)
}
