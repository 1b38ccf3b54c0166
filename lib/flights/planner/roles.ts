import type { PeerId } from '../../core/peer-id.ts'
import type { QueuedDownload } from './download-queue.ts'
import type { FlightKey } from './flight-key.ts'
import { type FlightMessage, maxAncestors, type Progress, type Role } from './messages.ts'
import type { FlightSettings } from './settings.ts'

const maxWatchGapMs = 1000

/** A claim that waits for the verdict of a steward. */
export interface PendingClaim {
  readonly message: Extract<FlightMessage, { type: 'claim' }>
  /** The IDs of the requests that wait for this claim. */
  readonly requests: number[]
  readonly download: QueuedDownload | undefined
  /** The request has lost a parent. */
  readonly isSuccessor: boolean
  readonly askedMs: number
  /** The number of attempts so far. */
  sent: number
  resendMs: number
}

/** This node's role in one flight. */
export interface OwnRole {
  readonly key: FlightKey
  role: Role
  /** The steward that assigned the role, or undefined if none responded. */
  steward: PeerId | undefined
  parent: PeerId | undefined
  progress: Progress
  slots: number
  /** This role replaces a lost parent or leader. */
  readonly isSuccessor: boolean
  /** This leader replaces one that was starved. If it starves too, the registry is the cause. */
  readonly isPatient: boolean
  readonly beganMs: number
  readonly download: QueuedDownload | undefined
  /** The offset of the download when the role began. */
  readonly startOffset: number
  /** When the request began to wait for its first byte. */
  readonly waitsSinceMs: number
  /** Time of the download's last progress, or of its start. */
  grewMs: number
  /** When a status or data last arrived from the parent. */
  parentHeardMs: number
  /** The number of status requests without a response. `askedMs` is the time of the first. */
  unanswered: number
  askedMs: number
  parentStatus: (Pick<Progress, 'state' | 'offset'> & { readonly quietMs: number }) | undefined
  /** The ancestors in the parent's last status. Data clears them, because no status is requested while it flows. */
  parentAncestors: readonly PeerId[]
  /** When the transfer from the parent was last seen running, and its offset. */
  watchedMs: number
  passedBytes: number
  /** When the transfer from the parent last advanced. */
  passedMs: number
  /** Since when the parent has had bytes that this node does not read; undefined if it reads them, or there are none. */
  lagsSinceMs: number | undefined
  /** The time and offset since which the parent has continuously had more data than this node. */
  behind: { readonly sinceMs: number; readonly offset: number } | undefined
  intervalMs: number
  /** When the local download and the parent are checked next. */
  nextLookMs: number
  nextReportMs: number
}

/** Why a role ended. */
export type RoleEnd = 'complete' | 'cancelled' | 'stalled' | 'absent' | 'upstream' | 'requeue' | 'wrong'

/** A role assigned by a steward. */
export interface AssignedRole {
  readonly role: Role
  readonly parent: PeerId | undefined
  readonly steward: PeerId | undefined
  readonly intervalMs: number
  /** The steward knows a starved leader of this blob. */
  readonly isPatient: boolean
}

/** The role that a verdict assigns. @param known the previous role in that flight */
export function beginRole(
  { message: { registry, digest, offset, sizeBytes, slots }, download, isSuccessor }: PendingClaim,
  { role, parent, steward, intervalMs, isPatient }: AssignedRole,
  known: OwnRole | undefined,
  nowMs: number,
  { reportIntervalMs, checkIntervalMs }: FlightSettings,
): OwnRole {
  const interval = Math.max(reportIntervalMs, Math.min(intervalMs, 60_000))
  return {
    key: { registry, digest },
    role,
    steward,
    parent: role === 'follow' ? parent : undefined,
    progress: known?.progress ?? { state: slots > 0 ? 'open' : 'absent', offset, sizeBytes },
    slots,
    isSuccessor: isSuccessor || isPatient,
    isPatient: isPatient || known?.parentStatus?.state === 'stuck',
    beganMs: nowMs,
    download,
    startOffset: offset,
    waitsSinceMs: known === undefined || hasStarted(known) ? nowMs : known.waitsSinceMs,
    grewMs: nowMs,
    parentHeardMs: nowMs,
    unanswered: 0,
    askedMs: nowMs,
    parentStatus: undefined,
    parentAncestors: [],
    watchedMs: nowMs,
    passedBytes: offset,
    passedMs: Number.NEGATIVE_INFINITY,
    lagsSinceMs: undefined,
    behind: undefined,
    intervalMs: interval,
    nextLookMs: nowMs + checkIntervalMs,
    nextReportMs: nowMs + interval,
  }
}

/** The progress report on a role. */
export function progressOf(
  { key, role, parent, slots }: OwnRole,
  progress: Progress,
): Extract<FlightMessage, { type: 'progress' }> {
  const { registry, digest } = key
  return { type: 'progress', registry, digest, ...progress, role, parent, slots }
}

/** Returns why the role must end now, or undefined if it continues. */
export function roleEnd(role: OwnRole, nowMs: number, settings: FlightSettings): RoleEnd | undefined {
  const { state } = role.progress
  const quietMs = nowMs - role.grewMs
  const watched = role.role === 'follow' && nowMs - role.watchedMs < settings.patienceMs
  if (state === 'absent') return !watched && quietMs >= settings.absentMs ? 'absent' : undefined
  if (state === 'done') return quietMs >= settings.doneForMs ? 'complete' : undefined
  return !watched && quietMs >= settings.ceilingMs ? 'stalled' : undefined
}

/** The offset after the last byte that this node has received. */
export function reachedBytes({ progress, passedBytes }: OwnRole): number {
  return Math.max(progress.offset, passedBytes)
}

/** How far the parent was ahead at its last status. A holder has the complete blob but reports no offset. */
export function backlogBytes(role: OwnRole): number {
  const { parentStatus, progress } = role
  const heldBytes = parentStatus?.state === 'done' ? (progress.sizeBytes ?? 0) : 0
  return Math.max(heldBytes, parentStatus?.offset ?? 0) - reachedBytes(role)
}

/** Whether any data has arrived since the role began. */
export function hasStarted(role: OwnRole): boolean {
  return role.progress.state === 'done' || reachedBytes(role) > role.startOffset
}

/** The peers that an unfinished download waits for, nearest first. */
export function ancestorsOf({ parent, parentAncestors, progress }: OwnRole): readonly PeerId[] {
  if (parent === undefined || progress.state === 'done') return []
  return [parent, ...parentAncestors].slice(0, maxAncestors)
}

/** The parent sent its status. */
export function noteStatus(
  role: OwnRole,
  { state, offset, quietMs, ancestors = [] }: Extract<FlightMessage, { type: 'word' }>,
  nowMs: number,
): void {
  role.parentHeardMs = nowMs
  role.unanswered = 0
  role.parentStatus = { state, offset, quietMs }
  role.parentAncestors = ancestors
  noteLag(role, false, nowMs)
}

/** Bytes up to this offset have come from the parent, which counts as a status. */
export function notePassed(role: OwnRole, passedBytes: number, nowMs: number): void {
  // No request was running, for example because the parent had responded 429.
  if (nowMs - role.watchedMs > maxWatchGapMs) role.behind = undefined
  role.watchedMs = nowMs
  const took = passedBytes > role.passedBytes
  if (took) {
    role.passedBytes = passedBytes
    role.passedMs = role.parentHeardMs = nowMs
    role.parentAncestors = []
    role.unanswered = 0
  }
  noteLag(role, took, nowMs)
}

/** Updates `lagsSinceMs` after this node read bytes, or its parent sent a status. */
export function noteLag(role: OwnRole, took: boolean, nowMs: number): void {
  const { parentStatus } = role
  const lags = backlogBytes(role) > 0
  // The measurement restarts after each MiB, so that an earlier good rate cannot hide a stall.
  if (reachedBytes(role) - (role.behind?.offset ?? 0) >= 2 ** 20) role.behind = undefined
  if (lags || parentStatus?.state === 'done') role.behind ??= { sinceMs: nowMs, offset: reachedBytes(role) }
  else role.behind = undefined
  // The parent did not have these bytes before, so the time counts from its status.
  if (!lags) role.lagsSinceMs = undefined
  else if (took || role.lagsSinceMs === undefined) role.lagsSinceMs = nowMs
}
