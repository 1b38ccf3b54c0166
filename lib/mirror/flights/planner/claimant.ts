import type { TransferProgress, WaitingRequest } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { ClaimantEffect, ClaimantEvent, ClaimantView, ClaimVerdict, Want } from './claimant-events.ts'
import { OwnCorruptDownloads } from './corrupt-downloads.ts'
import { DownloadQueue, type QueuedDownload } from './download-queue.ts'
import { type FlightKey, keyText } from './flight-key.ts'
import { ImageLeaders, type ImageName } from './image-leaders.ts'
import type { FlightMessage, Progress, Role } from './messages.ts'
import { ParentMonitor } from './parent-monitor.ts'
import { PendingClaims } from './pending-claims.ts'
import { type Conditions, type FlightFacts, parentLoss } from './role-health.ts'
import { dueWork, recordTransferEnd, report, statusMessage, stewardsOf, withdraw } from './role-reports.ts'
import {
  type AssignedRole,
  beginRole,
  hasStarted,
  lostPeers,
  moveToNextParent,
  type OwnRole,
  type PendingClaim,
  type RoleEnd,
  recordProgress,
  roleEnd,
} from './roles.ts'
import type { FlightSettings } from './settings.ts'
import { SlotWaits } from './slot-waits.ts'

const unassigned = { parent: undefined, steward: undefined, intervalMs: 0 }

/**
 * The state machine for this node's roles in flights. A claim ends with a steward's verdict or a timeout. A role ends
 * when the blob is complete, the download stops, or the parent is lost.
 */
export class Claimant {
  readonly #settings: FlightSettings
  readonly #view: ClaimantView
  readonly #roles: Map<string, OwnRole>
  readonly #claims: PendingClaims
  readonly #corruptDownloads: OwnCorruptDownloads
  readonly #queue: DownloadQueue
  readonly #waits: SlotWaits
  readonly #parents: ParentMonitor
  readonly #leaders = new ImageLeaders()
  #busyMs = Number.NEGATIVE_INFINITY
  #ledMs = 0

  /** @param roles the roles of a previous claimant, which continue */
  constructor(settings: FlightSettings, view: ClaimantView, roles = new Map<string, OwnRole>()) {
    this.#roles = roles
    this.#settings = settings
    this.#view = view
    this.#claims = new PendingClaims(settings, view)
    this.#queue = new DownloadQueue(settings.maxFlights)
    this.#waits = new SlotWaits(settings, this.#queue, this.#roles)
    this.#parents = new ParentMonitor({
      settings,
      sources: view.sources,
      waits: this.#waits,
      leaders: this.#leaders,
    })
    this.#corruptDownloads = new OwnCorruptDownloads(settings)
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

  beginPull(image: ImageName): void {
    this.#leaders.beginPull(image)
  }

  /** The leader from which this node can read the image's small blobs without a claim. */
  directLeader(image: ImageName, nowMs: number): PeerId | undefined {
    const leader = this.#leaders.leaderOf(image, nowMs)
    const isUsable = leader !== undefined && this.#view.sources.isHealthyAndNear(leader)
    return isUsable && !this.#waits.hasQueuedLead() ? leader : undefined
  }

  /** A blob that containerd has not requested by this time is not part of its pull. */
  expectsUntilMs(image: ImageName): number {
    return this.#leaders.expectsSinceMs(image) + this.#view.sources.patienceMs(this.#settings.patienceMs)
  }

  hasRole(key: FlightKey): boolean {
    return this.#roles.has(keyText(key))
  }

  /**
   * Records the progress of a running transfer, which the store shows only in large steps.
   * @param uploadRate the peer's rate for all its peers, unless a configured limit explains it
   */
  watch(progress: TransferProgress, uploadRate: number | undefined, nowMs: number): FlightFacts {
    const role = this.#roles.get(keyText(progress))
    const { facts, isBusy } = this.#parents.progressed(role, progress, uploadRate, this.#conditions(nowMs))
    if (isBusy) this.#busyMs = nowMs
    return facts
  }

  /** Whether containerd can afford a response that begins now and may end without data. */
  sendHeadersEarly({ isResume, ...key }: WaitingRequest, download: QueuedDownload): boolean {
    return this.#queue.sendHeadersEarly(key, download, isResume)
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
    else if (event.type === 'requeue') {
      const { request, key, download } = event
      const verdict = this.#queue.requeue(key, download, nowMs) ? 'requeue' : 'upstream'
      const role = verdict === 'requeue' ? this.#roles.get(keyText(key)) : undefined
      if (role?.role === 'follow' && event.keepsRole === true) role.isAhead = true
      else if (role !== undefined) this.#end(key, verdict, effects)
      effects.push({ type: 'verdict', request, key, verdict, parent: undefined })
    } else if (event.type === 'abandon') {
      if (this.#roles.get(keyText(event.key))?.role === 'follow') this.#end(event.key, 'cancelled', effects)
    } else if (event.type === 'held') this.#held(event.key, nowMs, effects)
    else if (event.type === 'wrong') this.#wrong(event.key, nowMs, effects)
    else if (event.type === 'withdraw') withdraw(this.#roles.get(keyText(event.key)))
    else if (event.type === 'transfer-ended')
      recordTransferEnd(this.#roles.get(keyText(event.key)), event.parent, nowMs)
    else if (event.type === 'wake') this.#wake(nowMs, effects)
    // A new steward must know the leaders before it appoints others.
    else for (const role of this.#roles.values()) if (role.role === 'lead') role.nextReportMs = nowMs
    return effects
  }

  #want(want: Want, nowMs: number, effects: ClaimantEffect[]): void {
    const key: FlightKey = { registry: want.registry, digest: want.digest }
    if (want.isAhead !== true) this.#takeOver(want, nowMs, effects)
    const role = this.#roles.get(keyText(key))
    const verdict = (what: ClaimVerdict, parent?: PeerId): void =>
      void effects.push({ type: 'verdict', request: want.request, key, verdict: what, parent })
    const { download } = want
    if (role === undefined) this.#busyMs = nowMs
    else moveToNextParent(role, nowMs)
    if (role?.role === 'lead') {
      if (want.isAhead !== true) this.#led(role, nowMs)
      verdict('lead')
      return
    }
    if (
      want.isTrial !== true &&
      role?.parent !== undefined &&
      parentLoss(role, this.#conditions(nowMs), this.#settings) === undefined
    ) {
      if (!want.lost.includes(role.parent)) {
        role.watchedMs = nowMs
        verdict('follow', role.parent)
        return
      }
      if (download !== undefined && this.#waits.shouldYield(role, nowMs)) {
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
    if (isFull || this.#corruptDownloads.isCorrupt(key, want.seen, nowMs)) {
      verdict('upstream')
      return
    }
    if (role?.parent !== undefined || want.lost.length > 0) this.#leaders.lost(want, nowMs)
    const lost = lostPeers(role, want.lost, (peerId) => this.#view.sources.isAvoided(peerId))
    const leader =
      want.needsOwnLeader === true || this.#waits.hasQueuedLead()
        ? undefined
        : this.#leaders.leaderOf(want, nowMs)
    const direct = want.isSmall === true && leader !== undefined ? this.directLeader(want, nowMs) : undefined
    const canServe = direct === undefined && want.seen !== undefined && this.#corruptDownloads.mayLead(nowMs)
    const claim = this.#claims.create(want, nowMs, {
      lost,
      leader,
      slots: canServe ? want.slots : 0,
      hadRole: role !== undefined,
      mayWait: this.#waits.mayWait(key, role === undefined ? download : undefined),
    })
    if (direct === undefined && want.isTrial !== true) {
      this.#claims.add(claim)
      this.#ask(claim, nowMs, effects)
      return
    }
    if (direct !== undefined) this.#leaders.continues(want, nowMs)
    const own = direct !== undefined ? 'follow' : canServe ? 'lead' : 'none'
    this.#decided(claim, { role: own, parent: direct, steward: undefined, intervalMs: 0 }, nowMs, effects)
  }

  /** A request of containerd continues a read-ahead. Unlike that, it can lead, and it holds a slot while it waits. */
  #takeOver(want: Want, nowMs: number, effects: ClaimantEffect[]): void {
    const claim = this.#claims.get(want)
    if (claim?.message.cannotLead) this.#decided(claim, { role: 'none', ...unassigned }, nowMs, effects)
    const role = this.#roles.get(keyText(want))
    if (role?.isAhead !== true) return
    role.isAhead = false
    if (this.#waits.isIdle(role, nowMs) && this.#waits.mayWait(want, want.download) !== 'yes')
      this.#end(want, 'requeue', effects)
  }

  /** Sends or resends a claim. After the timeout, this node leads if peers can follow it. */
  #ask(claim: PendingClaim, nowMs: number, effects: ClaimantEffect[]): void {
    const { message } = claim
    const stewards = this.#claims.nextAttempt(claim, nowMs)
    for (const to of stewards) effects.push({ type: 'send', to, message })
    if (stewards.length > 0) return
    this.#decided(claim, { role: message.slots > 0 ? 'lead' : 'none', ...unassigned }, nowMs, effects)
  }

  #message(from: PeerId, message: FlightMessage, nowMs: number, effects: ClaimantEffect[]): void {
    this.#claims.heardFrom(from)
    if (message.type === 'verdict') {
      const { id, verdict: role, parent, intervalMs } = message
      const claim = this.#claims.find(id, from)
      if (claim === undefined) return
      if (message.leader !== undefined && role === 'follow')
        this.#leaders.follows({ ...claim.message, repository: claim.repository }, message.leader, nowMs)
      // A stand-in responds late because the first steward did not.
      this.#view.sources.responded(this.#view.stewardsOf(claim.message)[0] ?? from, nowMs - claim.askedMs)
      const assigned = { role, parent, steward: from, intervalMs, leader: message.leader }
      if (this.#claims.accepts(claim, from, message)) this.#decided(claim, assigned, nowMs, effects)
    } else if (message.type === 'move') {
      const role = this.#roles.get(keyText(message))
      if (role?.role === 'follow' && role.steward === from) role.nextParent = message.parent
    } else if (message.type === 'ask') {
      const state = { roles: this.#roles, claims: this.#claims, waits: this.#waits, view: this.#view }
      const status = statusMessage(from, message, state, this.#conditions(nowMs))
      effects.push({ type: 'send', to: from, message: status })
    } else if (message.type === 'status') {
      const role = this.#roles.get(keyText(message))
      if (role?.role === 'lead' && message.state === 'wrong' && stewardsOf(role, this.#view).has(from))
        this.#wrong(role.key, nowMs, effects)
      if (role?.parent === from) this.#parents.status(role, from, message, nowMs)
    }
  }

  #decided(
    claim: PendingClaim,
    { role, ...assignment }: Omit<AssignedRole, 'role'> & { readonly role: Role | 'none' | 'defer' },
    nowMs: number,
    effects: ClaimantEffect[],
  ): void {
    const { message, requests, download } = claim
    const { registry, digest } = message
    const key = { registry, digest }
    const text = keyText(key)
    this.#claims.delete(key)
    const isOutOfOrder = download !== undefined && this.#waits.isOutOfOrder(claim, assignment.leader)
    let verdict: ClaimVerdict
    if (role === 'none') verdict = this.#leave(key, undefined, nowMs, effects)
    else if (role === 'defer') verdict = this.#leave(key, download, nowMs, effects, assignment.leader)
    else if (role === 'lead' ? message.cannotLead : isOutOfOrder && this.#queue.canRequeue(key, download)) {
      // The role ends immediately, which notifies its steward.
      this.#roles.set(text, beginRole(claim, { role, ...assignment }, undefined, nowMs, this.#settings))
      verdict = this.#leave(key, download, nowMs, effects, assignment.leader)
    } else {
      const begun = beginRole(claim, { role, ...assignment }, this.#roles.get(text), nowMs, this.#settings)
      this.#roles.set(text, begun)
      begun.mayDeadlock ||= isOutOfOrder
      const wasRequeued = download !== undefined && this.#queue.count(key, download) > 0
      begun.isSuccessor ||= role === 'lead' && claim.sent === 0
      const hadLeader = begun.isSuccessor || wasRequeued
      if (!hadLeader) begun.awaitedSinceMs = claim.askedMs
      if (role === 'lead') this.#led(begun, nowMs)
      // Another steward of this blob must know of the leader before it appoints a second one.
      const informed = claim.sent === 1 ? assignment.steward : undefined
      if (role === 'lead' || claim.sent > 1)
        effects.push(...report(begun, begun.progress, this.#view, informed))
      verdict = role
    }
    const parent = verdict === 'follow' ? assignment.parent : undefined
    for (const request of requests) effects.push({ type: 'verdict', request, key, verdict, parent })
  }

  /** Containerd has been sent to the registry for a blob that this node leads. */
  #led({ key, repository, awaitedSinceMs }: OwnRole, nowMs: number): void {
    this.#queue.leadQueued(awaitedSinceMs)
    this.#ledMs = nowMs
    this.#leaders.leads({ registry: key.registry, repository }, nowMs)
  }

  /** Leaves the flight: the request is requeued if `download` allows that, and falls back to the registry otherwise. */
  #leave(
    key: FlightKey,
    download: QueuedDownload | undefined,
    nowMs: number,
    effects: ClaimantEffect[],
    leader?: PeerId,
  ): ClaimVerdict {
    const verdict =
      download !== undefined && this.#queue.requeue(key, download, nowMs, leader) ? 'requeue' : 'upstream'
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
    if (role.role === 'lead') this.#view.sources.grew(key.digest, progress.offset, progress.sizeBytes)
    recordProgress(role, progress, grew, nowMs)
  }

  #held(key: FlightKey, nowMs: number, effects: ClaimantEffect[]): void {
    const role = this.#roles.get(keyText(key))
    this.#end(key, 'complete', effects)
    const isSibling = ({ repository }: OwnRole) => repository === role?.repository
    if (role?.role === 'lead' && !this.#roles.values().some(isSibling))
      this.#leaders.leads({ registry: key.registry, repository: role.repository }, nowMs)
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
      if (why !== undefined) this.#end(role.key, why, effects)
      else effects.push(...dueWork(role, conditions, this.#settings, this.#view))
    }
  }

  #wrong(key: FlightKey, nowMs: number, effects: ClaimantEffect[]): void {
    const role = this.#roles.get(keyText(key))
    this.#corruptDownloads.add(key, role?.progress.offset ?? 0, role?.role === 'lead', nowMs)
    this.#end(key, 'wrong', effects)
  }

  #end(key: FlightKey, why: RoleEnd, effects: ClaimantEffect[]): void {
    const role = this.#roles.get(keyText(key))
    if (role === undefined) return
    this.#roles.delete(keyText(key))
    // The steward keeps a complete node as a parent until the catalog lists it, which prevents a second leader.
    const state = why === 'complete' ? 'done' : why === 'wrong' ? 'wrong' : 'gone'
    effects.push(...report(role, { ...role.progress, state }, this.#view))
    effects.push({ type: 'ended', key: role.key, role: role.role, why })
  }
}
