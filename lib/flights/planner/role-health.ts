/** Decides when a follower leaves its parent, and what a parent reports so that its children can decide. */
import type { PeerId } from '../../core/peer-id.ts'
import type { Progress } from './messages.ts'
import {
  ancestorsOf,
  backlogBytes,
  hasStarted,
  type OwnRole,
  type PendingClaim,
  reachedBytes,
} from './roles.ts'
import type { FlightSettings } from './settings.ts'

/** The state of this node at the time of a decision. */
export interface Conditions {
  readonly nowMs: number
  /** The current timeout for a peer's response. */
  readonly patienceMs: number
  /** The configured timeout. Rates are judged by it, because a congested link also lengthens the current one. */
  readonly basePatienceMs: number
  /** The time that all of this node's downloads together need for one MiB. */
  readonly msPerMib: number
  /** A configured rate limit is low enough to explain a slow parent. */
  readonly isThrottled: boolean
}

/** A node is starved if one MiB takes this many timeouts: with the default of 2 s, below 2.4 Mbit/s. */
const starvedAfter = 1.75

const largeBacklogBytes = 2 * 2 ** 20

/** Whether the node receives so little that a bad parent is what delays its pull: by default, below 1 MiB/s. */
function isUnderused({ msPerMib, basePatienceMs }: Conditions): boolean {
  return msPerMib >= basePatienceMs / 2
}

/** Latency between nodes can explain a follower's late first byte or small backlog, but no other low rate. */
function isStarved(role: OwnRole, { msPerMib, patienceMs, basePatienceMs }: Conditions): boolean {
  const isRateLimited = role.role === 'lead' || (hasStarted(role) && backlogBytes(role) >= largeBacklogBytes)
  return msPerMib >= starvedAfter * (isRateLimited ? basePatienceMs : patienceMs)
}

/**
 * The progress that a role reports. `stuck` tells peers to use another source.
 *
 * A starved leader cannot tell whether the fault is its own or the registry's, so it lets one peer take over. The
 * successor never does, which limits a slow registry to two copies. A follower is stuck if it leaves its parent's data
 * unread, or if a second parent has not helped.
 */
export function reportedProgress(role: OwnRole, conditions: Conditions): Progress {
  const { progress, lagsSinceMs, isSuccessor } = role
  const isUnread = lagsSinceMs !== undefined && conditions.nowMs - lagsSinceMs >= conditions.patienceMs
  const isStuck =
    role.role === 'lead'
      ? !role.isPatient &&
        conditions.nowMs - role.beganMs >= conditions.basePatienceMs &&
        isStarved(role, conditions)
      : isUnread || (isSuccessor && isLinkTooSlow(role, conditions))
  return progress.state === 'open' && isStuck ? { ...progress, state: 'stuck' } : progress
}

/** Whether containerd is busy with other downloads and has not started this one, which the node leads. */
export function isQueued(role: OwnRole, conditions: Conditions): boolean {
  return (
    role.role === 'lead' &&
    role.progress.state === 'open' &&
    !hasStarted(role) &&
    !isStarved(role, conditions)
  )
}

/**
 * The status for a child. A node that holds the blob is `done`, because the child may still be reading. A node with a
 * pending claim is `open`, because its verdict may be in transit. Only a leader reports its time without progress.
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
    readonly claim: PendingClaim | undefined
  },
  conditions: Conditions,
): Progress & { quietMs: number; ancestors?: readonly PeerId[] } {
  const { role, isHeld, claim } = own
  const { nowMs } = conditions
  if (role !== undefined) {
    const quietMs = role.role === 'lead' ? nowMs - role.grewMs : 0
    if (!role.isPatient && isQueued(role, conditions)) return { ...role.progress, state: 'absent', quietMs }
    const ancestors = ancestorsOf(role)
    if (ancestors.includes(child)) return { ...role.progress, state: 'gone', quietMs }
    return { ...reportedProgress(role, conditions), quietMs, ...(ancestors.length > 0 ? { ancestors } : {}) }
  }
  if (isHeld) return { state: 'done', offset: 0, sizeBytes: undefined, quietMs: 0 }
  if (claim === undefined) return { state: 'gone', offset: 0, sizeBytes: undefined, quietMs: 0 }
  const { offset, sizeBytes } = claim.message
  return { state: 'open', offset, sizeBytes, quietMs: nowMs - claim.askedMs }
}

/** Whether to request the parent's status. Data that arrives at a good rate makes that unnecessary. */
export function needsStatus(role: OwnRole, conditions: Conditions, intervalMs: number): boolean {
  return (
    role.progress.state !== 'done' &&
    (conditions.nowMs - role.passedMs >= intervalMs || isUnderused(conditions))
  )
}

/** The parent has had more data for a while, and this node still starves: the link between them is slow or broken. */
export function isLinkTooSlow(role: OwnRole, conditions: Conditions): boolean {
  if (role.behind === undefined) return false
  const behindMs = conditions.nowMs - role.behind.sinceMs
  const bytes = reachedBytes(role) - role.behind.offset
  if (bytes > 0 && conditions.isThrottled) return false
  // A backlog below one MiB is judged by the time that it will take.
  const msPerMib =
    bytes === 0 ? Number.POSITIVE_INFINITY : (behindMs * Math.min(2 ** 20, backlogBytes(role))) / bytes
  if (!isStarved(role, { ...conditions, msPerMib })) return false
  return bytes > 0 && backlogBytes(role) >= largeBacklogBytes
    ? behindMs >= Math.min(conditions.patienceMs / 2, conditions.basePatienceMs) && isUnderused(conditions)
    : behindMs >= conditions.patienceMs / 2 && isStarved(role, conditions)
}

/** Whether a follower should move to a complete copy if one exists. That costs the registry nothing, so little evidence is needed. */
export function prefersHolder(role: OwnRole, conditions: Conditions): boolean {
  const { nowMs, patienceMs, isThrottled } = conditions
  return !isThrottled && nowMs - role.beganMs >= patienceMs / 2 && isUnderused(conditions)
}

/** Whether the parent sends neither data nor its status. */
export function isUnresponsive(role: OwnRole, conditions: Conditions, settings: FlightSettings): boolean {
  // A node that gets no CPU time sends no requests, and missing responses then prove nothing.
  const asks = Math.max(1, Math.floor(settings.patienceMs / settings.checkIntervalMs) - 1)
  return conditions.nowMs - role.parentHeardMs >= conditions.patienceMs && role.unanswered >= asks
}

/** Whether the parent has failed, does not respond, or keeps this node starved. */
export function isParentLost(role: OwnRole, conditions: Conditions, settings: FlightSettings): boolean {
  const { patienceMs, msPerMib } = conditions
  const status = role.parentStatus
  if (isUnresponsive(role, conditions, settings)) return true
  if (status === undefined) return false
  if (status.state === 'gone' || status.state === 'wrong' || status.state === 'stuck') return true
  // The leader is busy with downloads that this node does not need.
  if (status.state === 'absent') return msPerMib >= 2 * starvedAfter * patienceMs
  // The parent has data and none arrives. This request blocks a download slot, however well the others are doing.
  const behindMs = conditions.nowMs - (role.behind?.sinceMs ?? conditions.nowMs)
  if (!hasStarted(role) && !conditions.isThrottled && behindMs >= patienceMs) return true
  return isLinkTooSlow(role, conditions) || (status.state === 'open' && status.quietMs >= settings.ceilingMs)
}
