import type { PeerId } from '../../../base/core/peer-id.ts'
import type { DownloadQueue, QueuedDownload } from './download-queue.ts'
import type { FlightKey } from './flight-key.ts'
import { backlogBytes, hasStarted, type OwnRole, type PendingClaim } from './roles.ts'
import type { FlightSettings } from './settings.ts'

/** Decides how long a request may hold a download slot without data. download-queue.ts explains the rules. */
export class SlotWaits {
  readonly #settings: FlightSettings
  readonly #queue: DownloadQueue
  readonly #roles: ReadonlyMap<string, OwnRole>
  /** When any download of this node last received data. */
  progressMs = Number.NEGATIVE_INFINITY

  constructor(settings: FlightSettings, queue: DownloadQueue, roles: ReadonlyMap<string, OwnRole>) {
    this.#settings = settings
    this.#queue = queue
    this.#roles = roles
  }

  /** Whether a new request may wait for a leader that has not started. `risky`: only with a timeout. */
  mayWait(key: FlightKey, download: QueuedDownload | undefined): 'yes' | 'risky' | 'no' {
    if (download === undefined || !this.hasQueuedLead() || this.#queue.mayWait(key, download)) return 'yes'
    return this.#queue.canRequeue(key, download) ? 'no' : 'risky'
  }

  /** Whether a follower without data must free its slot, because it may be blocking a download that it waits for. */
  shouldYield(role: OwnRole, nowMs: number): boolean {
    if (role.download === undefined || hasStarted(role) || !this.#isInCycle(role)) return false
    // A request that cannot be requeued would fall back, so the other nodes of the cycle get time to end it first.
    const timeoutMs = (this.#queue.canRequeue(role.key, role.download) ? 1 : 1.5) * this.#settings.patienceMs
    return nowMs - Math.max(role.grewMs, this.progressMs) >= timeoutMs
  }

  /** Whether the leader of a role's flight is certainly downloading: one of its downloads advances, or no request holds a slot. */
  isUnblocked(role: OwnRole | undefined, nowMs: number): boolean {
    if (role?.role !== 'lead') return role?.parentStatus?.isUnblocked === true
    const running = [...this.#roles.values()].filter(({ progress }) => progress.state === 'open')
    return running.some((own) => this.#isAdvancing(own, nowMs)) || running.every((own) => own.role === 'lead')
  }

  /** Whether a requeued request has a leader that was appointed after this node's own queued downloads. */
  isOutOfOrder({ message, download }: PendingClaim, leader: PeerId | undefined): boolean {
    if (download === undefined || message.cannotWait) return false
    return this.#queue.hasNewLeader(message, download, leader) && this.hasQueuedLead()
  }

  /** Whether a follower has received nothing lately, and its parent has nothing for it. */
  isIdle(role: OwnRole, nowMs: number): boolean {
    return backlogBytes(role) <= 0 && nowMs - role.passedMs >= this.#settings.checkIntervalMs
  }

  /** A follower can stop halfway, if its leader is replaced by a node whose download is still queued. */
  #isAdvancing(role: OwnRole, nowMs: number): boolean {
    if (role.role === 'lead' || !hasStarted(role)) return hasStarted(role)
    const isFed = backlogBytes(role) > 0 || role.parentStatus?.registryRate !== undefined
    return isFed || nowMs - Math.max(role.grewMs, role.passedMs) < this.#settings.patienceMs
  }

  /** Whether the role and a download that this node leads could be waiting for each other. */
  #isInCycle({ mayDeadlock, parentStatus }: OwnRole): boolean {
    return mayDeadlock && (parentStatus?.offset ?? 0) === 0 && this.hasQueuedLead()
  }

  hasQueuedLead(): boolean {
    return this.#roles.values().some((own) => own.role === 'lead' && !hasStarted(own))
  }
}
