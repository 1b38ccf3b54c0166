import type { TransferProgress, WaitingRequest } from '../../core/lookup.ts'
import { progressIntervalMs } from '../../core/lookup.ts'
import type { PeerId } from '../../core/peer-id.ts'
import type { ClaimantEffect, ClaimantEvent, ClaimantView, ClaimVerdict, Want } from './claimant-events.ts'
import { DownloadQueue, type QueuedDownload } from './download-queue.ts'
import { type FlightKey, keyText } from './flight-key.ts'
import { type FlightMessage, maxNamedPeers, type Progress, type Role } from './messages.ts'
import { PendingClaims } from './pending-claims.ts'
import {
  type Conditions,
  type FollowerVerdict,
  isParentLost,
  isUnresponsive,
  needsStatus,
  parentView,
  registryRate,
  reportedProgress,
  statusFor,
  unknownParent,
  wayBack,
} from './role-health.ts'
import {
  type AssignedRole,
  beginRole,
  hasStarted,
  nextMultiple,
  noteLag,
  noteSource,
  noteStatus,
  noteTransfer,
  type OwnRole,
  type PendingClaim,
  progressOf,
  type RoleEnd,
  reachedBytes,
  roleEnd,
} from './roles.ts'
import type { FlightSettings } from './settings.ts'
import { SlotWaits } from './slot-waits.ts'
import { OwnCorruptDownloads } from './wrong-bytes.ts'

/**
 * The state machine for this node's roles in flights. A claim ends with a steward's verdict or a timeout. A role ends
 * when the blob is complete, the download stops, or the parent is lost.
 */
export class Claimant {
  readonly #settings: FlightSettings
  readonly #view: ClaimantView
  readonly #roles: Map<string, OwnRole>
  readonly #claims: PendingClaims
  readonly #wrongBytes: OwnCorruptDownloads
  readonly #queue: DownloadQueue
  readonly #waits: SlotWaits
  #busyMs = Number.NEGATIVE_INFINITY
  #ledMs = 0
  #nextId = 1

  /** @param roles the roles of a previous claimant, which continue */
  constructor(settings: FlightSettings, view: ClaimantView, roles = new Map<string, OwnRole>()) {
    this.#roles = roles
    this.#settings = settings
    this.#view = view
    this.#claims = new PendingClaims(settings, view)
    this.#queue = new DownloadQueue(settings.maxFlights)
    this.#waits = new SlotWaits(settings, this.#queue, this.#roles)
    this.#wrongBytes = new OwnCorruptDownloads(settings)
  }

  get roles(): ReadonlyMap<string, Readonly<OwnRole>> {
    return this.#roles
  }

  /** The monotonic time of the next `wake` event, or undefined while idle. */
  get wakeAtMs(): number | undefined {
    let at = Math.min(...this.#claims.all().map(({ resendMs }) => resendMs))
    for (const role of this.#roles.values()) at = Math.min(at, role.nextLookMs, role.nextReportMs)
    return Number.isFinite(at) ? at : undefined
  }

  /** May peers read this blob here, now or soon? A steward may name a parent whose own verdict is still on its way. */
  serves(key: FlightKey): boolean {
    return this.hasRole(key) || (this.#claims.get(key)?.message.slots ?? 0) > 0
  }

  hasRole(key: FlightKey): boolean {
    return this.#roles.has(keyText(key))
  }

  /**
   * Records the progress of a running transfer, which the store shows only in large steps.
   * @param uploadRate the peer's rate for all its peers, unless a configured limit explains it
   */
  watch(progress: TransferProgress, uploadRate: number | undefined, nowMs: number): FollowerVerdict {
    const { peerId, offset, bytes, waitedMs, isParent } = progress
    const role = this.#roles.get(keyText(progress))
    const isWaiting = waitedMs >= progressIntervalMs / 2
    if (bytes > 0) this.#waits.progressMs = nowMs
    if (role?.role === 'follow') noteSource(role, peerId, isParent, nowMs)
    if (role?.role !== 'follow' || (isParent && role.parent !== peerId)) {
      // A request to a holder has its own timeout, so the followers of a leader need not judge that wait.
      if (bytes > 0 || (isWaiting && !isParent)) this.#busyMs = nowMs
      return isParent ? unknownParent : undefined
    }
    const hasBacklog = noteTransfer(role, { offset, isWaiting, uploadRate }, nowMs)
    if (bytes > 0 || (isWaiting && !(isParent && hasBacklog))) this.#busyMs = nowMs
    if (!isParent) return wayBack(role)
    const conditions = this.#conditions(nowMs)
    if (isUnresponsive(role, conditions, this.#settings)) this.#view.sources.unresponsive(peerId)
    const isLost = isParentLost(role, conditions, this.#settings) || this.#waits.shouldYield(role, nowMs)
    return isLost ? 'lost' : parentView(role, hasBacklog, conditions)
  }

  /** Returns the size of a followed blob, if containerd can afford a response that may end without data. */
  commitEarly({ isResume, ...key }: WaitingRequest): number | undefined {
    const role = this.#roles.get(keyText(key))
    if (role?.download === undefined || role.progress.sizeBytes === undefined) return undefined
    return this.#queue.commitEarly(key, role.download, isResume) ? role.progress.sizeBytes : undefined
  }

  #conditions(nowMs: number): Conditions {
    return {
      nowMs,
      patienceMs: this.#view.sources.patienceMs(this.#settings.patienceMs),
      busyMs: this.#claims.all().length > 0 ? nowMs : this.#busyMs,
      ledMs: this.#ledMs,
    }
  }

  step(event: ClaimantEvent, nowMs: number): ClaimantEffect[] {
    const effects: ClaimantEffect[] = []
    if (event.type === 'want') this.#want(event, nowMs, effects)
    else if (event.type === 'message') this.#message(event.from, event.message, nowMs, effects)
    else if (event.type === 'seen') this.#seen(event.key, event.progress, nowMs, effects)
    else if (event.type === 'held') this.#end(event.key, 'complete', effects)
    else if (event.type === 'wrong') this.#wrong(event.key, nowMs, effects)
    else if (event.type === 'wake') this.#wake(nowMs, effects)
    // A new steward must know the leaders before it appoints others.
    else for (const role of this.#roles.values()) if (role.role === 'lead') role.nextReportMs = nowMs
    return effects
  }

  #want(want: Want, nowMs: number, effects: ClaimantEffect[]): void {
    const key: FlightKey = { registry: want.registry, digest: want.digest }
    const text = keyText(key)
    const role = this.#roles.get(text)
    const verdict = (what: ClaimVerdict, parent?: PeerId): void =>
      void effects.push({ type: 'verdict', request: want.request, key, verdict: what, parent })
    const { download } = want
    if (role === undefined) this.#busyMs = nowMs
    if (role?.role === 'lead') {
      this.#queue.leadQueued(role.awaitedSinceMs)
      this.#ledMs = nowMs
      verdict('lead')
      return
    }
    if (role?.parent !== undefined && !isParentLost(role, this.#conditions(nowMs), this.#settings)) {
      if (!want.lost.includes(role.parent)) {
        role.watchedMs = nowMs
        verdict('follow', role.parent)
        return
      }
      if (download !== undefined && this.#waits.shouldYield(role, nowMs)) {
        this.#waits.yielded(role)
        verdict(this.#leave(key, download, nowMs, effects))
        return
      }
    }
    const pending = this.#claims.get(key)
    if (pending !== undefined) {
      pending.requests.push(want.request)
      return
    }
    const isFull = this.#roles.size + this.#claims.all().length >= this.#settings.maxFlights
    if (isFull || this.#wrongBytes.isSpoiled(key, want.seen, nowMs)) {
      verdict('upstream')
      return
    }
    const lost = role?.parent === undefined ? want.lost : [role.parent, ...want.lost]
    const { offset = 0, sizeBytes } = want.seen ?? {}
    const mayWait = this.#waits.mayWait(key, role === undefined ? download : undefined)
    const message = {
      type: 'claim',
      ...(mayWait === 'no' && ({ cannotWait: true } as const)),
      id: this.#nextId++,
      ...key,
      slots: want.seen === undefined || !this.#wrongBytes.mayLead(nowMs) ? 0 : want.slots,
      offset,
      sizeBytes,
      lost: [...new Set([...lost, ...this.#view.sources.skipped()])].slice(0, maxNamedPeers),
      holders: want.holders.slice(0, maxNamedPeers),
    } as const
    const asked = { askedMs: nowMs, sent: 0, resendMs: nowMs }
    const claim: PendingClaim = {
      message,
      repository: want.repository,
      download,
      // The new leader of a waiting request may have been appointed after this node's own downloads.
      mayDeadlock: role !== undefined || mayWait === 'risky',
      requests: [want.request],
      ...asked,
    }
    this.#claims.add(claim)
    this.#ask(claim, nowMs, effects)
  }

  /** Sends or resends a claim. After the timeout, this node leads if peers can follow it. */
  #ask(claim: PendingClaim, nowMs: number, effects: ClaimantEffect[]): void {
    const { message } = claim
    const stewards = this.#claims.nextAttempt(claim, nowMs)
    for (const to of stewards) effects.push({ type: 'send', to, message })
    if (stewards.length > 0) return
    const given = { parent: undefined, steward: undefined, intervalMs: 0 }
    this.#decided(claim, { role: message.slots > 0 ? 'lead' : 'none', ...given }, nowMs, effects)
  }

  #message(from: PeerId, message: FlightMessage, nowMs: number, effects: ClaimantEffect[]): void {
    this.#claims.heardFrom(from)
    if (message.type === 'verdict') {
      const { id, verdict: role, parent, intervalMs } = message
      const claim = this.#claims.find(id, from)
      if (claim === undefined) return
      // A stand-in responds late because the first steward did not.
      this.#view.sources.responded(this.#view.stewardsOf(claim.message)[0] ?? from, nowMs - claim.askedMs)
      if (role !== 'lead' || this.#claims.mayAppointLeader(claim, from))
        this.#decided(claim, { role, parent, steward: from, intervalMs }, nowMs, effects)
    } else if (message.type === 'ask') {
      const { registry, digest } = message
      const own = {
        role: this.#roles.get(keyText(message)),
        claim: this.#claims.get(message),
        isHeld: this.#view.isHeld(message),
      }
      const word = {
        ...statusFor(from, own, this.#conditions(nowMs)),
        ...registryRate(own.role, this.#roles.values(), nowMs),
        ...(this.#waits.isUnblocked(own.role) && ({ isUnblocked: true } as const)),
      }
      effects.push({ type: 'send', to: from, message: { type: 'word', registry, digest, ...word } })
    } else if (message.type === 'word') {
      const role = this.#roles.get(keyText(message))
      if (role?.role === 'lead' && message.state === 'wrong' && this.#stewardsOf(role).has(from))
        this.#wrong(role.key, nowMs, effects)
      if (role?.parent !== from) return
      if (message.isUnblocked) this.#waits.progressMs = nowMs
      if (role.unanswered > 0) this.#view.sources.responded(from, nowMs - role.askedMs)
      // Another zone has its own link to the registry.
      const isForeign = message.registryRate !== undefined && !this.#view.sources.isHealthyAndNear(from)
      noteStatus(role, isForeign ? { ...message, registryRate: 0 } : message, nowMs)
    }
  }

  #decided(
    claim: PendingClaim,
    { role, ...given }: Omit<AssignedRole, 'role'> & { readonly role: Role | 'none' | 'defer' },
    nowMs: number,
    effects: ClaimantEffect[],
  ): void {
    const { message, requests, download } = claim
    const { registry, digest } = message
    const key = { registry, digest }
    const text = keyText(key)
    this.#claims.delete(key)
    let verdict: ClaimVerdict
    if (role === 'none') verdict = this.#leave(key, undefined, nowMs, effects)
    else if (role === 'defer') verdict = this.#leave(key, download, nowMs, effects)
    else {
      const begun = beginRole(claim, { role, ...given }, this.#roles.get(text), nowMs, this.#settings)
      this.#roles.set(text, begun)
      const wasRequeued = download !== undefined && this.#queue.count(key, download) > 0
      const hadLeader = begun.isSuccessor || wasRequeued
      if (!hadLeader) begun.awaitedSinceMs = claim.askedMs
      if (role === 'lead') this.#queue.leadQueued(begun.awaitedSinceMs)
      if (role === 'lead') this.#ledMs = nowMs
      // Another steward of this blob must know of the leader before it appoints a second one.
      if (role === 'lead' || claim.sent > 1) this.#report(begun, begun.progress, effects)
      verdict = role
    }
    for (const request of requests)
      effects.push({ type: 'verdict', request, key, verdict, parent: given.parent })
  }

  /** Leaves the flight: the request is requeued if `download` allows that, and falls back to the registry otherwise. */
  #leave(
    key: FlightKey,
    download: QueuedDownload | undefined,
    nowMs: number,
    effects: ClaimantEffect[],
  ): ClaimVerdict {
    const verdict =
      download !== undefined && this.#queue.requeue(key, download, nowMs) ? 'requeue' : 'upstream'
    this.#end(key, verdict, effects)
    return verdict
  }

  #seen(key: FlightKey, progress: Progress | undefined, nowMs: number, effects: ClaimantEffect[]): void {
    const role = this.#roles.get(keyText(key))
    if (role === undefined) return
    if (progress === undefined) {
      if (role.progress.state !== 'absent') this.#end(key, 'cancelled', effects)
      return
    }
    if (progress.state === 'wrong') {
      this.#wrong(key, nowMs, effects)
      return
    }
    const grew = progress.offset > role.progress.offset || progress.state !== role.progress.state
    if (grew) role.grewMs = this.#busyMs = this.#waits.progressMs = nowMs
    if (role.role === 'lead' && role.progress.state !== 'done')
      this.#view.sources.received(
        Math.max(0, progress.offset - reachedBytes(role)),
        this.#settings.checkIntervalMs,
      )
    role.progress = progress
    noteLag(role, grew, nowMs)
  }

  #wake(nowMs: number, effects: ClaimantEffect[]): void {
    for (const claim of this.#claims.all()) if (claim.resendMs <= nowMs) this.#ask(claim, nowMs, effects)
    for (const role of [...this.#roles.values()]) {
      const conditions = this.#conditions(nowMs)
      // A queued download has not stalled while the ones ahead of it are running.
      if (role.role === 'lead' && !hasStarted(role)) role.grewMs = Math.max(role.grewMs, this.#busyMs)
      // A follower that waits for a new parent is not stuck, so its children stay.
      if (this.#claims.get(role.key) !== undefined) role.waitedMs = nowMs
      const why = roleEnd(role, nowMs, this.#settings)
      if (why !== undefined) {
        this.#end(role.key, why, effects)
        continue
      }
      // Most roles of a pull are waiting for their first data, and need fewer looks and reports.
      const isIdle = !hasStarted(role)
      if (role.nextLookMs <= nowMs) {
        const { checkIntervalMs } = this.#settings
        role.nextLookMs = nextMultiple(nowMs, checkIntervalMs)
        if (!isIdle || role.nextLookMs % (2 * checkIntervalMs) !== 0)
          effects.push({ type: 'look', key: role.key })
        if (role.parent !== undefined && needsStatus(role, nowMs, this.#settings)) {
          if (role.unanswered++ === 0) role.askedMs = nowMs
          effects.push({ type: 'send', to: role.parent, message: { type: 'ask', ...role.key } })
        }
      }
      if (role.nextReportMs > nowMs) continue
      role.nextReportMs = nextMultiple(nowMs, (isIdle ? 1.5 : 1) * role.intervalMs)
      this.#report(role, reportedProgress(role, conditions), effects)
    }
  }

  /** The steward that assigned the role, and the current one. The stand-in only needs to know the leader. */
  #stewardsOf({ key, steward, role }: OwnRole): Set<PeerId> {
    const stewards = new Set(this.#view.stewardsOf(key).slice(0, role === 'lead' ? undefined : 1))
    if (steward !== undefined) stewards.add(steward)
    return stewards
  }

  #report(role: OwnRole, progress: Progress, effects: ClaimantEffect[]): void {
    const message = progressOf(role, progress)
    for (const to of this.#stewardsOf(role)) effects.push({ type: 'send', to, message })
  }

  #wrong(key: FlightKey, nowMs: number, effects: ClaimantEffect[]): void {
    const role = this.#roles.get(keyText(key))
    this.#wrongBytes.add(key, role?.progress.offset ?? 0, role?.role === 'lead', nowMs)
    this.#end(key, 'wrong', effects)
  }

  #end(key: FlightKey, why: RoleEnd, effects: ClaimantEffect[]): void {
    const role = this.#roles.get(keyText(key))
    if (role === undefined) return
    this.#roles.delete(keyText(key))
    // The steward keeps a complete node as a parent until the catalog lists it, which prevents a second leader.
    const state = why === 'complete' ? 'done' : why === 'wrong' ? 'wrong' : 'gone'
    this.#report(role, { ...role.progress, state }, effects)
    effects.push({ type: 'ended', key: role.key, role: role.role, why })
  }
}
