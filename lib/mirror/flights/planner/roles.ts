import type { PeerId } from '../../../base/core/peer-id.ts'
import type { QueuedDownload } from './download-queue.ts'
import type { FlightKey } from './flight-key.ts'
import { type FlightMessage, maxAncestors, type Progress, type Role } from './messages.ts'
import type { FlightSettings } from './settings.ts'

type Status = Extract<FlightMessage, { type: 'status' }>

/** A claim that waits for the verdict of a steward. */
export interface PendingClaim {
  readonly message: Extract<FlightMessage, { type: 'claim' }>
  /** The IDs of the requests that wait for this claim. */
  readonly requests: number[]
  readonly repository: string
  readonly download: QueuedDownload | undefined
  readonly mayDeadlock: boolean
  readonly askedMs: number
  /** The number of attempts so far. */
  sent: number
  /** The first steward of the last attempt, and the number of attempts that went to it. */
  steward?: { readonly peerId: PeerId; readonly sent: number }
  resendMs: number
}

/**
 * This node's role in one flight. Invariants:
 * - A node has at most one role per registry and digest, however many requests share it.
 * - Each verdict creates a new record in `beginRole`, which alone decides what carries over.
 * - `parentStatus` describes the current `parent`, so `noteSource` replaces both together.
 */
export interface OwnRole {
  readonly key: FlightKey
  /** The repository from which containerd pulls the blob. */
  readonly repository: string
  role: Role
  /** The steward that assigned the role, or undefined if none responded. */
  steward: PeerId | undefined
  parent: PeerId | undefined
  /** The parent that the steward has named for the next request. */
  nextParent?: PeerId | undefined
  /** The parents from which the steward has moved this node. They have not failed, so a later claim may return to them. */
  movedFrom: readonly PeerId[]
  progress: Progress
  readonly slots: number
  /** The download is too slow for other nodes to wait for it. Once complete, it is as good as any copy. */
  isWithdrawn: boolean
  /** No request of containerd has been checked for a deadlock yet. */
  isAhead: boolean
  /** This role may replace a lost or skipped peer. */
  isSuccessor: boolean
  /** The request waits although it should have been requeued: see download-queue.ts. */
  mayDeadlock: boolean
  readonly download: QueuedDownload | undefined
  /** Since when peers may have waited for this download. It can inherit followers from an earlier leader. */
  awaitedSinceMs: number
  /** The offset of the download when the role began. */
  readonly startOffset: number
  /** When the request began to wait for its first byte. */
  readonly waitsSinceMs: number
  /** Time of the download's last progress, or of its start. */
  grewMs: number
  /** When the role's first data was observed. */
  firstDataMs?: number
  /** When a status or data last arrived from the parent. */
  parentHeardMs: number
  /** The number of status requests without a response. `askedMs` is the time of the first. */
  unanswered: number
  askedMs: number
  parentStatus: Omit<Status, 'type' | 'sizeBytes' | keyof FlightKey> | undefined
  /** When the transfer from the parent was last seen running, and its offset. */
  watchedMs: number
  passedBytes: number
  /** When the transfer from the parent last advanced, and when it last waited for the parent instead of containerd. */
  passedMs: number
  waitedMs: number
  /** Since when the parent has had bytes that this node does not read; undefined if it reads them, or there are none. */
  lagsSinceMs: number | undefined
  /** The parent had more data than this node at the last check of the transfer. */
  hadBacklog: boolean
  /** The parent's upload rate, while that is what delays this node. */
  sourceRate: number | undefined
  /** The parent that the transfer has bypassed because its source was slow, and that source's rate. */
  bypassed: { readonly parent: PeerId; readonly sourceRate: number } | undefined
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
  readonly leader?: PeerId | undefined
}

/** The role that a verdict assigns. @param known the previous role in that flight */
export function beginRole(
  {
    message: { registry, digest, offset, sizeBytes, slots, lost, cannotLead },
    repository,
    download,
    mayDeadlock,
  }: PendingClaim,
  { role, parent, steward, intervalMs }: AssignedRole,
  known: OwnRole | undefined,
  nowMs: number,
  { reportIntervalMs, checkIntervalMs }: FlightSettings,
): OwnRole {
  const interval = Math.max(reportIntervalMs, Math.min(intervalMs, 60_000))
  return {
    key: { registry, digest },
    repository,
    role,
    steward,
    parent: role === 'follow' ? parent : undefined,
    movedFrom: known?.movedFrom.filter((one) => one !== known.parent) ?? [],
    progress: known?.progress ?? { state: slots > 0 ? 'open' : 'absent', offset, sizeBytes },
    slots,
    isWithdrawn: false,
    isAhead: cannotLead === true,
    isSuccessor: lost.length > 0,
    mayDeadlock,
    download,
    awaitedSinceMs: Number.NEGATIVE_INFINITY,
    startOffset: offset,
    waitsSinceMs: known === undefined || hasStarted(known) ? nowMs : known.waitsSinceMs,
    grewMs: nowMs,
    parentHeardMs: nowMs,
    unanswered: 0,
    askedMs: nowMs,
    parentStatus: undefined,
    watchedMs: nowMs,
    passedBytes: offset,
    passedMs: Number.NEGATIVE_INFINITY,
    lagsSinceMs: undefined,
    waitedMs: nowMs,
    hadBacklog: false,
    sourceRate: undefined,
    bypassed: undefined,
    intervalMs: interval,
    nextLookMs: nextMultiple(nowMs, checkIntervalMs),
    nextReportMs: nextMultiple(nowMs, interval),
  }
}

/** Whether a follower reads from its image's leader without a claim. No steward knows it, and it has no children. */
export function isDirect({ role, steward }: OwnRole): boolean {
  return role === 'follow' && steward === undefined
}

/**
 * The peers that a new claim reports as lost. A lost leader rules out all of its followers too, so two kinds are omitted:
 *
 * - A parent from which a steward has moved this node.
 * - A healthy leader of the image that had no data for a direct read. Its containerd may not have requested the blob yet,
 *   and only the steward knows whether it has done so since.
 *
 * @param tried every peer that the transfer has left
 */
export function lostPeers(
  role: OwnRole | undefined,
  tried: readonly PeerId[],
  isAvoided: (peerId: PeerId) => boolean,
): readonly PeerId[] {
  if (role?.parent === undefined) return tried
  const others = tried.filter((one) => one !== role.parent && !role.movedFrom.includes(one))
  const wasAskedEarly = isDirect(role) && !hasStarted(role) && !isAvoided(role.parent)
  return wasAskedEarly ? others : [role.parent, ...others]
}

/** Aligns the timers of all roles, so that the node wakes once for them. */
export function nextMultiple(nowMs: number, intervalMs: number): number {
  return (Math.floor(nowMs / intervalMs) + 1) * intervalMs
}

/** The number of children that a role accepts. */
export function offeredSlots({ slots, isWithdrawn }: OwnRole, { state }: Progress): number {
  return isWithdrawn && state !== 'done' ? 0 : slots
}

/** The progress report on a role. */
export function progressOf(own: OwnRole, progress: Progress): Extract<FlightMessage, { type: 'progress' }> {
  const { key, role, nextParent: parent = own.parent } = own
  const { registry, digest } = key
  return { type: 'progress', registry, digest, ...progress, role, parent, slots: offeredSlots(own, progress) }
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

/** Records the state of containerd's download. */
export function recordProgress(role: OwnRole, progress: Progress, grew: boolean, nowMs: number): void {
  role.progress = progress
  if (hasStarted(role)) role.firstDataMs ??= nowMs
  noteLag(role, grew, nowMs)
}

/** The peers that an unfinished download waits for, nearest first. A long list skips to the root. */
export function ancestorsOf({ parent, parentStatus, progress }: OwnRole): readonly PeerId[] {
  if (parent === undefined || progress.state === 'done') return []
  const all = [parent, ...(parentStatus?.ancestors ?? [])]
  return all.length > maxAncestors ? all.toSpliced(maxAncestors - 1, 1) : all
}

/** The parent sent its status. */
export function noteStatus(role: OwnRole, status: Status, nowMs: number): void {
  role.parentHeardMs = nowMs
  role.unanswered = 0
  role.parentStatus = status
  noteLag(role, false, nowMs)
}

export function moveToNextParent(role: OwnRole, nowMs: number): void {
  const { nextParent: parent } = role
  if (parent === undefined) return
  if (role.parent !== undefined) role.movedFrom = [...new Set([...role.movedFrom, role.parent])]
  Object.assign(role, {
    parent,
    nextParent: undefined,
    parentStatus: undefined,
    parentHeardMs: nowMs,
    unanswered: 0,
  })
  noteLag(role, false, nowMs)
}

const holderStatus = { state: 'done', offset: 0, quietMs: 0 } as const

/** Records the peer from which a follower's transfer reads. It can move to a holder or an earlier parent without a claim. */
export function noteSource(role: OwnRole, peerId: PeerId, isParent: boolean, nowMs: number): void {
  const { parent, parentStatus } = role
  const isAtHolder = parentStatus === holderStatus
  if (isParent && !isAtHolder && parent === peerId) return
  const { sourceRate, ancestors } = parentStatus ?? {}
  if (parent !== peerId)
    role.bypassed = parent && sourceRate && ancestors?.includes(peerId) ? { parent, sourceRate } : undefined
  Object.assign(role, {
    parent: peerId,
    parentStatus: isParent ? undefined : holderStatus,
    parentHeardMs: nowMs,
  })
}

/** Records a check of the running transfer. Returns whether the parent has had data for it throughout the interval. */
export function recordTransferCheck(
  role: OwnRole,
  { offset, isWaiting, uploadRate }: { offset: number; isWaiting: boolean; uploadRate: number | undefined },
  nowMs: number,
): boolean {
  notePassed(role, offset, nowMs)
  if (isWaiting) role.waitedMs = nowMs
  const hasBacklog = role.hadBacklog && (backlogBytes(role) > 0 || role.parentStatus?.state === 'done')
  role.hadBacklog = backlogBytes(role) > 0
  role.sourceRate = hasBacklog && isWaiting && Number.isFinite(uploadRate) ? uploadRate : undefined
  return hasBacklog
}

/** Bytes up to this offset have come from the parent, which counts as a status. */
function notePassed(role: OwnRole, passedBytes: number, nowMs: number): void {
  role.watchedMs = nowMs
  const took = passedBytes > role.passedBytes
  if (took) {
    role.passedBytes = passedBytes
    role.passedMs = role.parentHeardMs = nowMs
    role.unanswered = 0
  }
  noteLag(role, took, nowMs)
}

/** Updates `lagsSinceMs` after this node read bytes, or its parent sent a status. */
function noteLag(role: OwnRole, took: boolean, nowMs: number): void {
  // The parent did not have these bytes before, so the time counts from its status.
  if (backlogBytes(role) <= 0) role.lagsSinceMs = undefined
  else if (took || role.lagsSinceMs === undefined) role.lagsSinceMs = nowMs
}
