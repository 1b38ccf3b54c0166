/** The facts that parents and followers exchange. Rates are evaluated elsewhere: see lib/mirror/routing/ranking. */
import type { LeaveReason } from '../../../base/core/leave-reason.ts'
import { downloadSlots, ingestStepBytes, type ParentView } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { FlightKey } from './flight-key.ts'
import type { FlightMessage, Progress } from './messages.ts'
import {
  ancestorsOf,
  hasStarted,
  nextMultiple,
  type OwnRole,
  offeredSlots,
  type PendingClaim,
  reachedBytes,
} from './roles.ts'
import type { FlightSettings } from './settings.ts'

/** A leader that is busy with other transfers gets this many timeouts to start its download. */
const queuedTimeouts = 3

/** The state of this node at the time of a decision. */
export interface Conditions {
  readonly nowMs: number
  /** The current timeout for a peer's response. */
  readonly patienceMs: number
  /** When containerd last made progress, or had a download slot waiting for a peer. */
  readonly busyMs: number
  /** When this node last sent containerd to the registry as a leader. Containerd starts those downloads last. */
  readonly ledMs: number
}

/** The progress that a role reports. A follower whose containerd leaves its parent's data unread is `stuck`. */
export function reportedProgress(role: OwnRole, { nowMs, patienceMs }: Conditions): Progress {
  const { progress, lagsSinceMs = nowMs, waitedMs } = role
  const isUnread = nowMs - Math.max(lagsSinceMs, waitedMs) >= patienceMs
  return progress.state === 'open' && isUnread ? { ...progress, state: 'stuck' } : progress
}

/**
 * The status for a child. A node that holds the blob is `done`, because the child may still be reading. A node with a
 * pending or expected claim is `open`, because its role is about to begin. A leader whose download may be queued behind others that
 * are running is `absent`. A node that accepts no children is `gone`. Only a leader reports its time without progress.
 *
 * Invariant "follow cycles are short-lived": one steward never builds a cycle, but two that disagree can, for example
 * just after a third has died. Each status therefore lists the follower's ancestors, and a child that is among them is
 * told that its parent is `gone`.
 */
export function statusFor(
  child: PeerId,
  own: {
    readonly role: OwnRole | undefined
    readonly isHeld: boolean
    readonly isExpected: boolean
    readonly claim: PendingClaim | undefined
  },
  conditions: Conditions,
): Omit<Extract<FlightMessage, { type: 'status' }>, 'type' | keyof FlightKey> {
  const { role, isHeld, isExpected, claim } = own
  const { nowMs, patienceMs, busyMs, ledMs } = conditions
  if (role !== undefined && offeredSlots(role, role.progress) === 0)
    return { ...role.progress, state: 'gone', quietMs: 0 }
  if (role?.role === 'lead') {
    const mayBeQueued = role.progress.state === 'open' && !hasStarted(role)
    const quietMs = Math.max(1, nowMs - role.grewMs)
    const state = mayBeQueued && nowMs - busyMs < patienceMs / 2 ? 'absent' : role.progress.state
    // A slow containerd requests its layers for seconds, but a running download no longer waits for those requests.
    const activeMs = Math.round(nowMs - Math.min(ledMs, role.firstDataMs ?? ledMs))
    return { ...role.progress, state, quietMs, activeMs, ...(role.isSuccessor && { isReplacement: true }) }
  }
  if (role !== undefined) {
    // A follower with a pending claim has left its source, so its children must not evaluate it by that source.
    if (claim !== undefined) return { ...reportedProgress(role, conditions), quietMs: 0 }
    const ancestors = ancestorsOf(role)
    if (ancestors.includes(child)) return { ...role.progress, state: 'gone', quietMs: 0 }
    const { sourceRate } = role
    return {
      ...reportedProgress(role, conditions),
      quietMs: 0,
      ...(ancestors.length > 0 && { ancestors }),
      ...(role.waitedMs < role.passedMs && ({ isSlowReader: true } as const)),
      ...(sourceRate !== undefined && { sourceRate: Math.round(sourceRate) }),
    }
  }
  if (isHeld) return { state: 'done', offset: 0, sizeBytes: undefined, quietMs: 0 }
  if (claim === undefined)
    return { state: isExpected ? 'open' : 'gone', offset: 0, sizeBytes: undefined, quietMs: 0 }
  const { offset, sizeBytes } = claim.message
  return { state: 'open', offset, sizeBytes, quietMs: 0 }
}

/** The rate at which this node downloads from a role's registry, or the one that the role's parent has reported. */
export function registryRate(
  role: OwnRole | undefined,
  all: Iterable<OwnRole>,
  nowMs: number,
): { registryRate?: number } {
  let rate = role?.parentStatus?.registryRate ?? 0
  for (const { role: kind, key, progress, startOffset, waitsSinceMs } of all)
    if (role?.role === 'lead' && kind === 'lead' && key.registry === role.key.registry)
      rate += (Math.max(0, progress.offset - startOffset) * 1000) / Math.max(1, nowMs - waitsSinceMs)
  return rate >= 1 ? { registryRate: Math.round(rate) } : {}
}

/** Whether to request the parent's status. A steady stream of data, or a complete parent that sends some, makes that unnecessary. */
export function needsStatus(role: OwnRole, nowMs: number, settings: FlightSettings): boolean {
  if (role.progress.state === 'done' || reachedBytes(role) === role.progress.sizeBytes) return false
  const { checkIntervalMs, patienceMs } = settings
  const isQuiet = nowMs - role.passedMs >= 1.5 * checkIntervalMs
  if (isQuiet && (role.unanswered > 0 || role.parentStatus === undefined)) return true
  // All roles ask at the same moments, so that their messages share a datagram.
  const isDue = nowMs >= nextMultiple(role.askedMs, patienceMs / 2)
  return isDue && (isQuiet || role.parentStatus?.state !== 'done')
}

/** Whether the parent sends neither data nor its status. */
export function isUnresponsive(role: OwnRole, conditions: Conditions, settings: FlightSettings): boolean {
  // A node that gets no CPU time sends no requests, and missing responses then prove nothing.
  const asks = Math.max(1, Math.floor(settings.patienceMs / settings.checkIntervalMs) - 1)
  return conditions.nowMs - role.parentHeardMs >= conditions.patienceMs && role.unanswered >= asks
}

/** Why the parent is lost, if it has failed or does not respond. */
export function parentLoss(
  role: OwnRole,
  conditions: Conditions,
  settings: FlightSettings,
): LeaveReason | undefined {
  const { nowMs, patienceMs } = conditions
  const { parentStatus: status, lagsSinceMs = nowMs } = role
  if (isUnresponsive(role, conditions, settings)) return 'unresponsive'
  if (status === undefined) return undefined
  if (status.state === 'gone' || status.state === 'wrong' || status.state === 'stuck') return 'parent-failed'
  // This connection is broken, although the parent's others may work.
  const isBroken =
    nowMs - lagsSinceMs >= settings.silentForMs + patienceMs && role.waitedMs === role.watchedMs
  return isBroken || (status.state === 'open' && status.quietMs >= settings.ceilingMs) ? 'stalled' : undefined
}

/** The view of a parent that no role names. It gives no reason to blame that peer. */
export const unknownParent: ParentView = {
  bottleneck: 'elsewhere',
  sizeBytes: undefined,
  starvedMs: 0,
  bytesPerSecond: 0,
  upstreamRate: 0,
  averageRate: 0,
  leaderRate: Number.POSITIVE_INFINITY,
  isReplacement: false,
  askedAgoMs: 0,
  timeoutMs: Number.POSITIVE_INFINITY,
}

/** @param hasBacklog the parent has had data for this node throughout the last interval */
export function parentView(role: OwnRole, hasBacklog: boolean, conditions: Conditions): ParentView {
  const { nowMs, patienceMs } = conditions
  const { state = 'open', quietMs = 0, sourceRate, isReplacement = false } = role.parentStatus ?? {}
  const { registryRate = 0, feedRate = 0, averageRate = 0 } = role.parentStatus ?? {}
  const waitsFor =
    sourceRate !== undefined ? 'source' : quietMs > 0 && state !== 'done' ? 'registry' : 'elsewhere'
  return {
    bottleneck: hasBacklog || role.parentStatus?.isSlowReader === true ? 'link' : waitsFor,
    root: role.parentStatus?.ancestors?.at(-1),
    askedAgoMs: role.unanswered > 0 ? Number.POSITIVE_INFINITY : nowMs - role.askedMs,
    sizeBytes: role.progress.sizeBytes,
    starvedMs: role.waitedMs === nowMs ? nowMs - (role.lagsSinceMs ?? nowMs) : 0,
    bytesPerSecond: sourceRate ?? 0,
    // A parent that waits for this blob's source may be fed quickly with other blobs.
    upstreamRate: Math.max(registryRate, waitsFor === 'source' ? 0 : feedRate),
    laggingRate:
      waitsFor === 'source' || role.parentStatus?.isSlowReader ? role.parentStatus?.feedRate : undefined,
    averageRate,
    leaderRate: leaderRate(role, conditions),
    leaderWaitedMs: leaderWaitedMs(role),
    isReplacement,
    timeoutMs: patienceMs,
  }
}

/** Zero once the leader's running or completed downloads amount to one visible step, or if it states no rate. */
function leaderWaitedMs({ parentStatus }: OwnRole): number {
  const { leaderRate, registryRate = 0, averageRate = 0, activeMs = 0, quietMs = 0 } = parentStatus ?? {}
  const hasData = registryRate > 0 || (averageRate * activeMs) / 1000 >= ingestStepBytes
  return hasData || leaderRate === undefined ? 0 : Math.min(activeMs, quietMs)
}

/** A leader that has just started states no bound, so its last steps are assumed unseen. */
function leaderRate({ parentStatus, waitsSinceMs }: OwnRole, { nowMs, patienceMs }: Conditions): number {
  const { state, leaderRate, registryRate = 0, activeMs = nowMs - waitsSinceMs } = parentStatus ?? {}
  // Its download may be queued behind requests to peers.
  const isQueued = state === 'absent' && registryRate === 0
  if (activeMs < (isQueued ? queuedTimeouts : 1) * patienceMs) return Number.POSITIVE_INFINITY
  // The rate of a leader's other downloads does not count for a queued one: they may belong to another image.
  const seenRate = state === 'absent' ? 0 : registryRate
  return leaderRate ?? seenRate + (downloadSlots * ingestStepBytes * 1000) / activeMs
}

/** A flight's facts about a running transfer. Undefined if it is not part of one. */
export type FlightFacts =
  | {
      /** Absent if the peer is a holder. */
      readonly parent?: ParentView
      readonly lost?: LeaveReason | undefined
      /** The transfer is idle, while a download that this node leads may be waiting for a slot. */
      readonly blocksLead?: boolean
      /** The role has ended, for example while containerd was stalled, so the parent's status is unknown. */
      readonly isRoleEnded?: boolean
      /** The steward has named another parent. */
      readonly isMoved?: boolean
      /** The transfer should return to this parent. */
      readonly backTo?: PeerId | undefined
    }
  | undefined

/**
 * A follower cannot tell whether its parent's link is slow or that of the parent's source, so it tries the source. If that
 * uploads less than twice as much to both, its link is the slow one, and the blob should cross it only once.
 */
export function parentToRestore({ bypassed, sourceRate }: OwnRole): PeerId | undefined {
  const isNoFaster =
    bypassed !== undefined && sourceRate !== undefined && sourceRate < 2 * bypassed.sourceRate
  return isNoFaster ? bypassed.parent : undefined
}
