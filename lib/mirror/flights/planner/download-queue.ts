/**
 * Keeps shared downloads from deadlocking on containerd's download slots.
 *
 * From 2.1, each request of containerd waits in one FIFO queue for a slot. The 404 that makes a node the leader of a
 * blob sends that download to the back of the queue. Requests ahead of it that wait for other leaders could then hold
 * every slot, while those leaders are blocked in the same way.
 *
 * Invariant "waits point backwards": a request that is queued ahead of a download that its node leads waits only for a
 * leader that was appointed before that download's. Each wait leads to an earlier appointment, so waits form no cycle.
 *
 * - The 404 frees a slot, so requests that already hold one cannot block the download.
 * - While the download has not started, a request that would wait for an unstarted leader is requeued: it gets an
 *   empty, truncated response, and containerd repeats it from the back of the queue.
 * - The repeated request may wait, because every download still behind it was claimed later. Two kinds of download
 *   break that order, and the request is then requeued again: one whose claim was still pending, and one that replaces
 *   a leader, since it inherits older followers. The same applies if the request's own leader was replaced meanwhile.
 * - A requeued request has no role, so no peer waits for it, unless a spool receives its blob without a slot.
 * - Two kinds of request wait although they may break the order: one that cannot be requeued again, and one that has lost its
 *   parent. If no download of its node advances within the patience, and none of its leaders is known to be downloading, it
 *   is requeued or falls back to the registry.
 */
import { evictOldest } from '../../../base/core/bounded.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { type FlightKey, keyText } from './flight-key.ts'

/** Containerd fails a pull at the fourth consecutive break without data, and the body before a resume counts as one. */
const maxRequeues = 2

/** One attempt by containerd to download a blob. */
export interface QueuedDownload {
  /** Distinguishes attempts: a later attempt has a larger value. */
  readonly attempt: number
  /** The attempt is older than this process, so an earlier process may have used its requeues. */
  readonly isInherited: boolean
  /** No response has had data yet, so one more may end empty. Only a possible deadlock may use that last requeue. */
  readonly isEmpty?: boolean
}

interface RequeueState {
  readonly attempt: number
  readonly count: number
  readonly atMs: number
  mayWait: boolean
  /** The leader for which the request could not wait. */
  readonly leader?: PeerId | undefined
}

/** The requests that this node has sent to the back of containerd's queue. */
export class DownloadQueue {
  readonly #requeues = new Map<string, RequeueState>()
  readonly #maxSize: number

  constructor(maxSize: number) {
    this.#maxSize = maxSize
  }

  /** How often this attempt was requeued. */
  count(key: FlightKey, download: QueuedDownload): number {
    return this.#find(key, download)?.count ?? 0
  }

  canRequeue(key: FlightKey, download: QueuedDownload): boolean {
    return (
      !download.isInherited && this.count(key, download) < maxRequeues + Number(download.isEmpty === true)
    )
  }

  /** Whether the request may wait for a leader although downloads that this node leads have not started. */
  mayWait(key: FlightKey, download: QueuedDownload): boolean {
    return this.#find(key, download)?.mayWait === true
  }

  /** Whether the blob's leader was appointed after the request was requeued. */
  hasNewLeader(key: FlightKey, download: QueuedDownload, leader: PeerId | undefined): boolean {
    return leader !== undefined && (this.#find(key, download)?.leader ?? leader) !== leader
  }

  /** Records a requeue. Returns false if another one could fail the pull. */
  requeue(key: FlightKey, download: QueuedDownload, nowMs: number, leader?: PeerId): boolean {
    if (!this.canRequeue(key, download)) return false
    const count = this.count(key, download) + 1
    const attempt = this.#find(key, download)?.attempt ?? download.attempt
    this.#record(key, { attempt, count, atMs: nowMs, mayWait: true, leader })
    return true
  }

  /**
   * Records response headers that are sent before any data, since that response can end empty like a requeue. Returns false if
   * that could fail the pull.
   */
  sendHeadersEarly(key: FlightKey, download: QueuedDownload, isResume: boolean): boolean {
    const known = this.#find(key, download) ?? {
      attempt: download.attempt,
      count: 0,
      atMs: 0,
      mayWait: false,
    }
    if (download.isInherited || known.count + Number(isResume) > maxRequeues) return false
    this.#record(key, { ...known, count: known.count + 1 })
    return true
  }

  /** A download that this node leads joins the queue, and peers may have waited for its blob since `sinceMs`. */
  leadQueued(sinceMs: number): void {
    for (const requeue of this.#requeues.values()) if (requeue.atMs >= sinceMs) requeue.mayWait = false
  }

  #record(key: FlightKey, requeue: RequeueState): void {
    this.#requeues.delete(keyText(key))
    evictOldest(this.#requeues.set(keyText(key), requeue), this.#maxSize)
  }

  #find(key: FlightKey, { attempt }: QueuedDownload): RequeueState | undefined {
    const known = this.#requeues.get(keyText(key))
    return known !== undefined && known.attempt >= attempt ? known : undefined
  }
}
