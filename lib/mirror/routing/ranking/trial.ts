/**
 * A trial measures a registry with one blob of a slow pull, which containerd downloads although a peer could serve it.
 *
 * From 2.1, containerd queues each request for one of its download slots, and a 404 sends it to the back of that queue.
 * Slow transfers hold all slots, so one slot is rotated: each request that gets it is requeued, first until the chosen
 * blob appears, and then until its request to the registry has reached the front.
 *
 * On a starved node, running transfers would delay each of these steps, and the result. Its trial therefore rotates all slots,
 * and the other requests then wait a moment for the result. Each rotation is slow there, so it takes the first blob that suits it.
 */
import type { Digest } from '../../../base/core/digest.ts'
import type { BlobName, TransferProgress } from '../../../base/core/lookup.ts'
import {
  beginPeriod,
  type DownloadPeriod,
  isTooSlow,
  type OwnSample,
  type TrialTerms,
} from './own-downloads.ts'
import { sourcePolicy } from './policy.ts'
import type { Pull } from './pulls.ts'
import type { Comparison } from './registry-comparison.ts'
import { canResume } from './situation.ts'
import type { PendingBlob } from './trial-blob.ts'

/** A request that holds one of containerd's download slots. */
export interface RunningRequest extends PendingBlob {
  readonly hasSentData: boolean
}

/**
 * `registry`: the request falls back now. `requeue`: it goes to the back of containerd's queue. `truncate`: its response
 * has begun and ends now, so that containerd repeats it.
 */
export type TrialStep = 'registry' | 'requeue' | 'truncate'

export type TrialEvent =
  /** A request has received a slot. */
  | { readonly type: 'requested'; readonly blob: BlobName; readonly running: readonly RunningRequest[] }
  /** `running` lists the requests that hold a slot, those that lose the least by ending first. */
  | {
      readonly type: 'progressed'
      readonly blob: TransferProgress
      readonly running: readonly RunningRequest[]
    }
  /** `blocked`: a request could not be requeued. `looked`: its download is still running. `stored`: it is complete. */
  | { readonly type: 'blocked' | 'looked' | 'stored'; readonly digest: Digest }
  | { readonly type: 'compared'; readonly comparison: Comparison }
  | { readonly type: 'measured'; readonly sample: OwnSample }
  | { readonly type: 'tick'; readonly isSuspectLeft: boolean }
  /** Another trial has answered the question. */
  | { readonly type: 'superseded' }

export interface TrialEffects {
  /** The instruction for the request that caused the event. */
  readonly step?: TrialStep
  /** The request waits up to this long for the trial's result. */
  readonly waitMs?: number
  /** Other nodes must stop depending on the trial's download, which is no faster than their source. */
  readonly withdraws?: boolean
  readonly result?: 'faster' | 'slower' | 'unclear' | 'none'
}

export interface TrialPlan {
  readonly pull: Pull
  readonly blob: PendingBlob
  /** A request for one of these blobs replaces the chosen one, if it comes first. */
  readonly substitutes?: readonly PendingBlob[]
  readonly terms: TrialTerms
  /** The requests in containerd's queue and slots. */
  readonly pending: readonly PendingBlob[]
  /** The chosen blob holds a slot already. */
  readonly hasSlot: boolean
  /** The suspect is this node's own mirror, so its transfers pause for the trial. */
  readonly isExclusive?: boolean
}

/**
 * The state machine of one trial: `seeking` its blob's request, `queued` for the registry, and `running`. Invariants: the phase
 * only advances, and the blob is fixed after `seeking`. No event follows a `result`, so the pull's record keeps what the next trial needs.
 */
export class Trial {
  readonly plan: TrialPlan
  readonly period: DownloadPeriod
  #blob: PendingBlob
  readonly #beganMs: number
  #phase: 'seeking' | 'queued' | 'running' = 'seeking'
  /** The requests that were requeued in this phase. One that returns has gone through the complete queue. */
  readonly #requeued = new Set<Digest>()
  /** The requests that hold a slot and cannot be requeued again. */
  readonly #fixed = new Set<Digest>()
  #needsSlot: boolean
  /** The last request that could not be requeued. */
  #blockingBlob: Digest | undefined
  #yieldingBlob: Digest | undefined
  /** See `Comparison.steadyRate`. */
  #isSuspectSteady = false

  constructor(plan: TrialPlan, nowMs: number) {
    this.plan = plan
    this.period = beginPeriod(nowMs, plan.terms)
    this.#blob = plan.blob
    this.#beganMs = nowMs
    this.#needsSlot = !plan.hasSlot
  }

  get digest(): Digest {
    return this.#blob.digest
  }

  step(event: TrialEvent, nowMs: number): TrialEffects {
    const { pull, terms, substitutes } = this.plan
    if (event.type === 'requested' && this.#phase === 'seeking' && this.#isOwn(event.blob))
      this.#blob = substitutes?.find(({ digest }) => digest === event.blob.digest) ?? this.#blob
    const blob = this.#blob
    // The registry may lack another image's blob.
    if ('blob' in event && event.blob.digest === blob.digest && !this.#isOwn(event.blob)) {
      pull.foreign.add(blob.digest)
      return { result: 'none' }
    }
    switch (event.type) {
      case 'requested':
        return this.#requested(event.blob.digest, event.running, nowMs)
      case 'progressed':
        return event.blob.canFallBack && !event.blob.isAhead
          ? this.#progressed(event.blob, event.running, nowMs)
          : {}
      case 'blocked':
        this.#fixed.add(event.digest)
        this.#blockingBlob = event.digest
        this.#needsSlot = true
        return {}
      case 'looked':
        return { withdraws: event.digest === blob.digest && isTooSlow(this.period, nowMs, this.#keptRate) }
      case 'stored':
        return event.digest === blob.digest ? { result: 'none' } : {}
      case 'compared':
        // Transfers that pause for the trial are slower than they would otherwise be.
        if (event.comparison.suspect.peerId !== terms.against || this.plan.isExclusive) return {}
        this.#isSuspectSteady = event.comparison.steadyRate !== undefined
        terms.requiredRate = event.comparison.requiredRate
        terms.besideRate = Math.max(terms.besideRate, event.comparison.suspect.averageRate)
        return {}
      case 'measured':
        return this.#measured(event.sample)
      case 'tick':
        return this.#tick(event.isSuspectLeft, nowMs)
      case 'superseded':
        return { result: 'none' }
    }
  }

  get #keptRate(): number {
    const { requiredRate, keptRate = requiredRate } = this.plan.terms
    return Math.min(keptRate, requiredRate)
  }

  #isOwn({ registry, repository }: BlobName): boolean {
    const { name } = this.plan.pull
    return name.registry === registry && name.repository === repository
  }

  #requested(digest: Digest, running: readonly RunningRequest[], nowMs: number): TrialEffects {
    const { pull, pending } = this.plan
    if (digest === this.digest) return this.#phase === 'seeking' ? this.#send(nowMs) : {}
    if (!pending.some((one) => one.digest === digest)) return {}
    if (this.#phase === 'running') return this.#hold(nowMs)
    // Each request allows only two requeues, so none is spent on seeking a blob that is not in the queue.
    if (this.#phase === 'seeking' && running.some((one) => one.digest === this.digest)) return {}
    if (!this.#requeued.has(digest)) return this.#rotate(digest, 'requeue', nowMs)
    if (this.#phase === 'queued') {
      this.#phase = 'running'
      return this.#hold(nowMs)
    }
    // The chosen blob is not in the queue, for example because it belongs to an interrupted pull.
    pull.isListStale = true
    return { result: 'none' }
  }

  #progressed(progress: TransferProgress, running: readonly RunningRequest[], nowMs: number): TrialEffects {
    const { digest, hasResponded, peerId, offset, startOffset } = progress
    if (digest === this.digest && this.#phase === 'seeking') {
      // The blob goes to the back of the queue, so the requests that were requeued earlier return before it.
      this.#requeued.clear()
      return hasResponded ? { step: 'truncate' } : this.#send(nowMs)
    }
    const isInWay = this.plan.isExclusive && this.#phase !== 'running' && this.period.bytes === 0
    if (isInWay && canResume(progress)) return this.#rotate(digest, 'truncate', nowMs)
    if (!this.#needsSlot) return {}
    // If that request has ended, the download may have its slot already, and a restarted clock would overstate its rate.
    if (this.#phase !== 'seeking' && !running.some((one) => one.digest === this.#blockingBlob)) return {}
    // A response with data can always be truncated, because that resets containerd's count of empty responses.
    const able = running
      .filter((one) => one.hasSentData || !this.#fixed.has(one.digest))
      .map((one) => one.digest)
    // The choice is kept, because a request that has just reported seems to have the most data.
    this.#yieldingBlob = able.find((one) => one === this.#yieldingBlob) ?? able[0]
    if (digest === this.#yieldingBlob)
      return this.#rotate(digest, hasResponded ? 'truncate' : 'requeue', nowMs)
    // Requests without data must not block the trial that would replace their source.
    const isSuspect = peerId === this.plan.terms.against && this.#isOwn(progress)
    if (able.length > 0 || !isSuspect || offset > startOffset) return {}
    // This blob is then downloaded twice too. If it costs more than the trial's own, another slot gets time to become free.
    // Behind a steady leader, one always does.
    const { remainingBytes = 0 } = running.find((one) => one.digest === digest) ?? {}
    const isCostly = remainingBytes > Math.max(this.#blob.remainingBytes, sourcePolicy.burstBytes)
    if (isCostly && (this.#isSuspectSteady || nowMs - this.#beganMs < sourcePolicy.farCostMs)) return {}
    this.#needsSlot = false
    return { step: hasResponded ? 'truncate' : 'registry' }
  }

  #measured({
    registry,
    against,
    isFaster,
    isMeasured,
    durationMs,
    bytesPerSecond,
  }: OwnSample): TrialEffects {
    const { pull, terms } = this.plan
    const isOver = isFaster === true || isMeasured || this.period.open.size === 0
    if (registry !== pull.name.registry || against === undefined || !isOver) return {}
    const result = isFaster ? 'faster' : isMeasured ? 'slower' : 'unclear'
    pull.unclearTrial =
      result === 'unclear' ? { sizeBytes: this.#blob.remainingBytes, durationMs } : undefined
    // An early result can understate the rate many times over, so only the upper bound of `looked` withdraws a large blob.
    return { result, withdraws: terms.isCheap && bytesPerSecond < this.#keptRate }
  }

  #tick(isSuspectLeft: boolean, nowMs: number): TrialEffects {
    const isExpired = nowMs - this.#beganMs >= sourcePolicy.trialMs
    const { pull } = this.plan
    if (this.#phase === 'seeking')
      return isExpired || isSuspectLeft || pull.hasArrived(this.digest) ? { result: 'none' } : {}
    if (!isExpired) return {}
    // The registry is too slow even to show that, so this pull tries no further layer.
    pull.unclearTrial = { sizeBytes: Number.POSITIVE_INFINITY, durationMs: sourcePolicy.trialMs }
    return { result: 'none', withdraws: true }
  }

  #hold(nowMs: number): TrialEffects {
    const waitMs = this.period.startedMs + sourcePolicy.measuredMs + this.plan.terms.overheadMs - nowMs
    return this.plan.isExclusive && waitMs > 0 ? { waitMs: Math.min(waitMs, sourcePolicy.farCostMs) } : {}
  }

  #send(nowMs: number): TrialEffects {
    this.#phase = 'queued'
    this.#requeued.clear()
    this.#needsSlot = false
    this.period.startedMs = nowMs
    return { step: 'registry' }
  }

  #rotate(digest: Digest, step: TrialStep, nowMs: number): TrialEffects {
    this.#requeued.add(digest)
    this.#needsSlot = false
    // The download cannot have started while a request ahead of it was still waiting.
    if (this.period.bytes === 0) this.period.startedMs = nowMs
    return { step }
  }
}
