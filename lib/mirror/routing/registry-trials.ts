import { LRUCache } from 'lru-cache'
import type { ListedDownload } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import { type BlobName, progressIntervalMs, type TransferProgress } from '../../base/core/lookup.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { upTo } from '../../base/system/within.ts'
import { DownloadList } from './download-list.ts'
import { needsPause } from './ranking/own-bottleneck.ts'
import type { OwnSample } from './ranking/own-downloads.ts'
import { sourcePolicy } from './ranking/policy.ts'
import type { Pull } from './ranking/pulls.ts'
import { type Comparison, provingTrial } from './ranking/registry-comparison.ts'
import { canResume } from './ranking/situation.ts'
import { Trial, type TrialEffects, type TrialEvent, type TrialStep } from './ranking/trial.ts'
import { TrialPlanner, type TrialPlannerOptions } from './trial-planner.ts'

const maxSuspects = 64

/** Containerd's downloads on this node. */
export interface LocalDownloads {
  list(): Promise<readonly ListedDownload[]>
  /** Offers a download from the registry to peers, without a claim. */
  lead(blob: BlobName): Promise<void>
  /** Stops offering it, so that its readers return to their earlier source. */
  withdraw(blob: Omit<BlobName, 'repository'>): void
  /** Counts a requeue. False if another one could fail the pull. */
  requeue(blob: BlobName, keepsRole: boolean): Promise<boolean>
}

export interface RegistryTrialsOptions extends TrialPlannerOptions {
  readonly downloads: () => LocalDownloads
  readonly nameOf: (peerId: PeerId) => string | undefined
}

type Request = { readonly offset?: number | undefined; readonly canRequeue?: boolean }

/**
 * Begins this node's trials, and performs the effects of their state machine in `ranking/trial.ts`. Invariants:
 * - A node has at most one trial, and begins a preparation only while it has neither.
 * - `#pause` exists only during a preparation.
 * - Every trial ends in `#step`, which frees the zone's turn.
 */
export class RegistryTrials {
  readonly planner: TrialPlanner
  readonly #options: RegistryTrialsOptions
  readonly #list: DownloadList
  #trial: Trial | undefined
  /** Set while a trial is prepared. It resolves early if that takes long. */
  #preparation: Promise<void> | undefined
  /** Set while a starved node prepares a trial, which running transfers would delay by seconds. */
  #pause: Promise<void> | undefined
  /** Resolves when the open trial ends. */
  #ended = Promise.withResolvers<void>()
  /** Reports recur in the same order, so with one time for all, a source that needs no trial would take every turn. */
  readonly #preparedMs = new LRUCache<PeerId, number>({ max: maxSuspects })

  constructor(options: RegistryTrialsOptions) {
    this.#options = options
    this.#list = new DownloadList(() => options.downloads().list(), options.clock)
    this.planner = new TrialPlanner(options, this.#list)
  }

  /**
   * Compares a slow source with its registry. A trial begins if one is needed.
   * @param holderOf returns a holder of the blob, or undefined if it comes from a leader
   * @returns whether a trial or its pause has begun promptly. A longer preparation continues in the background.
   */
  async compare(
    blob: BlobName,
    comparison: Comparison,
    holderOf: () => PeerId | undefined,
  ): Promise<boolean> {
    const nowMs = this.#nowMs
    const { rates, sources, self } = this.#options
    const proof = provingTrial(comparison, rates.samples(blob.registry), nowMs)
    if (proof !== undefined) {
      // The source has become slower since this node's trial, which the zone does not know yet.
      // A sudden drop may be a fault of this node's own link, so each node must see it for itself.
      const hasDropped = comparison.slowedMs !== undefined && comparison.slowedMs > proof.endMs
      if (proof.node === self() && proof.isFaster !== true && !hasDropped) {
        rates.measured({ ...proof, registry: blob.registry, isFaster: true })
        void rates.exchange(blob.registry, false, comparison.suspect.peerId)
      }
      this.#step({ type: 'superseded' })
      return false
    }
    this.#step({ type: 'compared', comparison })
    if (this.#trial !== undefined) return false
    const { peerId } = comparison.suspect
    // The running preparation may be that of another source.
    if (this.#preparation !== undefined && this.#pause === undefined) await this.#preparation
    const isDue = nowMs - (this.#preparedMs.get(peerId) ?? Number.NEGATIVE_INFINITY) >= progressIntervalMs / 2
    if (isDue && this.#preparation === undefined && this.#trial === undefined) {
      const prepared = this.#prepare(blob, comparison, holderOf)
      const pull = sources.pulls.of(blob)
      if (needsPause(pull, comparison, this.planner.samples(pull, comparison))) {
        pull.hasPaused = true
        this.#pause = prepared
      }
      void prepared.finally(() => {
        this.#preparation = this.#pause = undefined
        this.#preparedMs.set(peerId, this.#nowMs)
      })
      this.#preparation = upTo(sourcePolicy.noiseMs, prepared)
      if (this.#pause === undefined) await this.#preparation
    }
    return this.#trial !== undefined || this.#pause !== undefined
  }

  /** Refreshes the list of a pull's queued layers, so that its estimated download time includes them. */
  listQueue(pull: Pull): void {
    if (pull.hasQueue) void this.#list.update(pull)
  }

  /** Returns what a trial needs from a new request of containerd. */
  async requested(blob: BlobName, claim: Request): Promise<TrialStep | undefined> {
    if (this.#pause !== undefined) await upTo(sourcePolicy.farCostMs, this.#pause)
    if (this.#trial === undefined) return undefined
    const running = this.#options.sources.running(this.#nowMs)
    const effects = this.#step({ type: 'requested', blob, running })
    if (effects.waitMs !== undefined) await upTo(effects.waitMs, this.#ended.promise)
    return this.#perform(effects, blob, claim)
  }

  /** Returns what a trial needs from a running request. */
  async progressed(blob: TransferProgress): Promise<TrialStep | undefined> {
    const canPause = blob.canFallBack && !blob.isAhead && canResume(blob)
    if (this.#pause !== undefined && canPause) return this.#perform({ step: 'truncate' }, blob, {})
    if (this.#trial === undefined) return undefined
    const { sources, downloads } = this.#options
    const { pull } = this.#trial.plan
    const effects = this.#step({ type: 'progressed', blob, running: sources.running(this.#nowMs) })
    const step = await this.#perform(effects, blob, { offset: blob.startOffset, canRequeue: pull.hasQueue })
    // The children of a running transfer keep reading from this node when it falls back.
    if (step === 'registry') await downloads().lead(blob)
    return step
  }

  looked(digest: Digest): void {
    if (this.#options.sources.own.has(digest)) this.#step({ type: 'looked', digest })
  }

  /** Containerd has received a part of a blob from the registry. */
  measured(sample: OwnSample): void {
    const { log, metrics, nameOf } = this.#options
    const terms = this.#trial?.plan.terms
    const { result } = this.#step({ type: 'measured', sample })
    if (terms === undefined || result === undefined) return
    const { bytesPerSecond, isMeasured, registry } = sample
    const rates = { bytesPerSecond: Math.round(bytesPerSecond), requiredRate: Math.round(terms.requiredRate) }
    log.info({ registry, peer: nameOf(terms.against), ...rates, isMeasured }, 'a registry was measured')
    metrics.count('starling_registry_trials_total', { result })
  }

  /** The blob has arrived, possibly from a peer before the trial could begin. */
  stored(digest: Digest): void {
    this.#step({ type: 'stored', digest })
  }

  /** Passes an event to the open trial, and reports its end to the zone, where other nodes are waiting for it. */
  #step(event: TrialEvent): TrialEffects {
    const suspect = this.#trial?.plan.terms.against
    if (suspect !== undefined && event.type !== 'tick')
      this.#step({ type: 'tick', isSuspectLeft: this.#options.sources.peers.isSkipped(suspect, this.#nowMs) })
    if (this.#trial === undefined) return {}
    const { pull, terms } = this.#trial.plan
    const { registry } = pull.name
    const effects = this.#trial.step(event, this.#nowMs)
    if (effects.withdraws) this.#options.downloads().withdraw({ registry, digest: this.#trial.digest })
    if (effects.result !== undefined) {
      this.#trial = undefined
      this.#ended.resolve()
      this.#ended = Promise.withResolvers()
      void this.#options.rates.endTrial(registry, terms.against)
    }
    return effects
  }

  async #perform({ step }: TrialEffects, blob: BlobName, request: Request): Promise<TrialStep | undefined> {
    const { sources, downloads } = this.#options
    const { registry, repository, digest } = blob
    if (step === 'registry') {
      const period = this.#trial?.digest === digest ? this.#trial.period : undefined
      sources.own.started({ registry, repository, digest }, request, this.#nowMs, period)
      sources.registries.sentToRegistry(digest, this.#nowMs)
    }
    if (step === undefined || step === 'registry') return step
    const pull = sources.pulls.of(blob)
    if (
      step === 'truncate' ||
      (request.canRequeue && (await downloads().requeue(blob, pull.mayReadAhead(digest))))
    ) {
      sources.requeued(blob)
      return step
    }
    this.#step({ type: 'blocked', digest })
    return undefined
  }

  async #prepare(blob: BlobName, comparison: Comparison, holderOf: () => PeerId | undefined): Promise<void> {
    const { log, nameOf } = this.#options
    const plan = await this.planner.plan(blob, comparison, holderOf)
    if (plan === undefined) return
    this.#trial = new Trial(plan, this.#nowMs)
    const { digest, remainingBytes } = plan.blob
    log.info(
      { registry: blob.registry, peer: nameOf(plan.terms.against), digest, remainingBytes },
      plan.isExclusive
        ? 'Starling lacks CPU time, so one layer will measure the registry'
        : 'a peer is slow, so one layer will measure the registry',
    )
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs()
  }
}
