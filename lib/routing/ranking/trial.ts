/**
 * A trial measures a registry with one blob of a slow pull, which containerd downloads although a peer could serve it.
 *
 * From 2.1, containerd queues each request for one of its download slots, and a 404 sends it to the back of that queue.
 * Slow transfers hold all slots, so one slot is rotated: each request that gets it is requeued, first until the chosen
 * blob appears, and then until its request to the registry has reached the front.
 */
import type { Digest } from '../../core/digest.ts'
import type { DownloadPeriod } from './own-downloads.ts'
import type { PendingBlob } from './trial-blob.ts'

/** A request that holds one of containerd's download slots. */
export interface RunningRequest extends PendingBlob {
  readonly hasSentData: boolean
}

/** `registry`: the request falls back now. `requeue`: it goes to the back of containerd's queue. */
export type TrialStep = 'registry' | 'requeue'

/** The state of one trial. */
export class Trial {
  readonly blob: PendingBlob
  readonly period: DownloadPeriod
  /** The pull's other blobs. */
  readonly #others: ReadonlySet<Digest>
  #phase: 'seeking' | 'queued' | 'running' = 'seeking'
  /** The requests that were requeued in this phase. One that returns has gone through the complete queue. */
  readonly #requeued = new Set<Digest>()
  /** The requests that hold a slot and cannot be requeued again. */
  readonly #fixed = new Set<Digest>()
  #needsSlot: boolean
  #yielder: Digest | undefined
  /** The chosen blob was not in the queue, for example because it belongs to an interrupted pull. */
  isLost = false

  /** @param isRunning the chosen blob holds a slot already */
  constructor(
    blob: PendingBlob,
    pending: readonly PendingBlob[],
    period: DownloadPeriod,
    isRunning: boolean,
  ) {
    this.blob = blob
    this.period = period
    this.#others = new Set(pending.flatMap(({ digest }) => (digest === blob.digest ? [] : digest)))
    this.#needsSlot = !isRunning
  }

  get isSeeking(): boolean {
    return this.#phase === 'seeking'
  }

  /** A request has received a slot. */
  requested(digest: Digest, nowMs: number): TrialStep | undefined {
    if (digest === this.blob.digest) return this.#phase === 'seeking' ? this.#send(nowMs) : undefined
    if (this.#phase === 'running' || !this.#others.has(digest)) return undefined
    if (this.#requeued.has(digest)) {
      this.isLost = this.#phase === 'seeking'
      this.#phase = 'running'
      return undefined
    }
    return this.#rotate(digest, nowMs)
  }

  /**
   * Decides whether a running request gives up its slot. `truncate`: its response has begun, so containerd repeats it.
   * @param running the requests that hold a slot, those that lose the least by ending first
   */
  progressed(
    digest: Digest,
    { hasResponded, running }: { hasResponded: boolean; running: readonly RunningRequest[] },
    nowMs: number,
  ): TrialStep | 'truncate' | undefined {
    if (digest === this.blob.digest && this.#phase === 'seeking')
      return hasResponded ? 'truncate' : this.#send(nowMs)
    // A response with data can always be truncated, because that resets containerd's count of empty responses.
    const canEnd = (one: RunningRequest) => one.hasSentData || !this.#fixed.has(one.digest)
    if (!this.#needsSlot) return undefined
    // The choice is kept, because a request that has just reported seems to have the most data.
    const able = running.filter(canEnd).map((one) => one.digest)
    this.#yielder = able.find((one) => one === this.#yielder) ?? able[0]
    if (digest !== this.#yielder) return undefined
    this.#rotate(digest, nowMs)
    return hasResponded ? 'truncate' : 'requeue'
  }

  /** A request could not be requeued, so another one must free its slot. */
  blocked(digest: Digest): void {
    this.#fixed.add(digest)
    this.#needsSlot = true
  }

  /** Whether the trial cannot start until one of these requests has ended. */
  isBlockedBy(running: readonly RunningRequest[]): boolean {
    return (
      this.#needsSlot && running.every(({ digest, hasSentData }) => !hasSentData && this.#fixed.has(digest))
    )
  }

  /** A request has ended, and the next one in the queue gets its slot. */
  freed(): void {
    this.#needsSlot = false
  }

  #send(nowMs: number): TrialStep {
    this.#phase = 'queued'
    this.#requeued.clear()
    this.#needsSlot = false
    this.period.startedMs = nowMs
    return 'registry'
  }

  #rotate(digest: Digest, nowMs: number): TrialStep {
    this.#requeued.add(digest)
    this.#needsSlot = false
    // The download cannot have started while a request ahead of it was still waiting.
    if (this.period.bytes === 0) this.period.startedMs = nowMs
    return 'requeue'
  }
}
