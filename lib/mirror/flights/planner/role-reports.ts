/** The periodic work of a role: looks at its download, requests for its parent's status, and reports to its stewards. */
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { ClaimantEffect, ClaimantView, SourceModel } from './claimant-events.ts'
import { type FlightKey, keyText } from './flight-key.ts'
import type { FlightMessage, Progress } from './messages.ts'
import type { PendingClaims } from './pending-claims.ts'
import { type Conditions, needsStatus, registryRate, reportedProgress, statusFor } from './role-health.ts'
import { hasStarted, isDirect, nextMultiple, type OwnRole, progressOf } from './roles.ts'
import type { FlightSettings } from './settings.ts'
import type { SlotWaits } from './slot-waits.ts'

/** The steward that assigned the role, and the current one. The stand-in only needs to know the leader. */
export function stewardsOf(role: OwnRole, view: ClaimantView): Set<PeerId> {
  if (isDirect(role)) return new Set()
  const stewards = new Set(view.stewardsOf(role.key).slice(0, role.role === 'lead' ? undefined : 1))
  if (role.steward !== undefined) stewards.add(role.steward)
  return stewards
}

/** @param except a steward that knows this already */
export function report(
  role: OwnRole,
  progress: Progress,
  view: ClaimantView,
  except?: PeerId,
): ClaimantEffect[] {
  const message = progressOf(role, progress)
  return [...stewardsOf(role, view)].flatMap((to) => (to === except ? [] : { type: 'send', to, message }))
}

/** The response to a child's request for this node's status. */
export function statusMessage(
  child: PeerId,
  { registry, digest }: FlightKey,
  state: {
    readonly roles: ReadonlyMap<string, OwnRole>
    readonly claims: PendingClaims
    readonly waits: SlotWaits
    readonly view: ClaimantView
  },
  conditions: Conditions,
): FlightMessage {
  const { roles, claims, waits, view } = state
  const key = { registry, digest }
  const role = roles.get(keyText(key))
  const own = { role, claim: claims.get(key), isHeld: view.isHeld(key), isExpected: view.isExpected(key) }
  return {
    type: 'status',
    ...key,
    ...statusFor(child, own, conditions),
    ...registryRate(role, roles.values(), conditions.nowMs),
    ...ownRate(role, view.sources),
    ...(waits.isUnblocked(role, conditions.nowMs) && { isUnblocked: true }),
  }
}

/** The rate at which data reaches this node, as its status states it. */
function ownRate(
  role: OwnRole | undefined,
  sources: SourceModel,
): { leaderRate?: number; averageRate?: number; feedRate?: number } {
  if (role?.role === 'lead') {
    const rate = sources.downloadRate(role.key.digest)
    return rate === undefined ? {} : { leaderRate: Math.round(rate.max), averageRate: Math.round(rate.min) }
  }
  const rate = role && sources.feedRate({ ...role.key, repository: role.repository })
  return rate === undefined ? {} : { feedRate: Math.round(rate) }
}

/** Records that a transfer has ended. A new request for the blob, or a report of its progress, reverses that. */
export function recordTransferEnd(role: OwnRole | undefined, parent: PeerId, nowMs: number): void {
  if (role?.parent !== parent || !isDirect(role)) return
  role.watchedMs = Number.NEGATIVE_INFINITY
  // The role must last until the claim that follows a refusal: see `lostPeers`.
  role.grewMs = nowMs
}

/** Makes a role refuse children, and reports that immediately. */
export function withdraw(role: OwnRole | undefined): void {
  if (role?.isWithdrawn === false) Object.assign(role, { isWithdrawn: true, nextReportMs: 0 })
}

/** A direct follower has no children, so only its own transfer needs the parent's status. */
const hasNoReader = (role: OwnRole): boolean => role.watchedMs === Number.NEGATIVE_INFINITY

/** Returns the work that is due, and schedules the next. */
export function dueWork(
  role: OwnRole,
  conditions: Conditions,
  settings: FlightSettings,
  view: ClaimantView,
): ClaimantEffect[] {
  const { nowMs } = conditions
  const effects: ClaimantEffect[] = []
  // Most roles of a pull are waiting for their first data, and need fewer looks and reports.
  const isIdle = !hasStarted(role)
  if (role.nextLookMs <= nowMs) {
    const { checkIntervalMs } = settings
    role.nextLookMs = nextMultiple(nowMs, checkIntervalMs)
    if (!isDirect(role) && (!isIdle || role.nextLookMs % (2 * checkIntervalMs) !== 0))
      effects.push({ type: 'look', key: role.key })
    if (role.parent !== undefined && !hasNoReader(role) && needsStatus(role, nowMs, settings)) {
      if (role.unanswered++ === 0) role.askedMs = nowMs
      effects.push({ type: 'send', to: role.parent, message: { type: 'ask', ...role.key } })
    }
  }
  if (role.nextReportMs > nowMs) return effects
  role.nextReportMs = nextMultiple(nowMs, (isIdle ? 1.5 : 1) * role.intervalMs)
  return [...effects, ...report(role, reportedProgress(role, conditions), view)]
}
