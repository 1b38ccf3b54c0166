import type { ListedDownload } from '../core/content-store.ts'
import type { Digest } from '../core/digest.ts'
import { type BlobName, progressIntervalMs, type TransferProgress } from '../core/lookup.ts'
import type { PeerId } from '../core/peer-id.ts'
import type { Clock, Logger, Metrics } from '../core/ports.ts'
import type { Fallback } from './fallback.ts'
import { beginPeriod, isTooSlow, type OwnSample } from './ranking/own-downloads.ts'
import { isSevere } from './ranking/penalty.ts'
import { sourcePolicy } from './ranking/policy.ts'
import { type Comparison, provingTrial } from './ranking/registry-verdict.ts'
import type { Sources } from './ranking/sources.ts'
import { Trial, type TrialStep } from './ranking/trial.ts'
import { chooseTrialBlob, type PendingBlob, type UnclearTrial } from './ranking/trial-blob.ts'
import type { RateService } from './rates/service.ts'

/** A node whose knowledge suggests no trial updates that knowledge at most this often. */
const refreshMs = 30_000

/** Containerd's downloads on this node. */
export interface LocalDownloads {
  list(): Promise<readonly ListedDownload[]>
  /** Offers a download from the registry to peers, without a claim. */
  lead(blob: BlobName): Promise<void>
  /** Stops offering it, so that its readers return to their earlier source. */
  withdraw(blob: Omit<BlobName, 'repository'>): void
  /** Counts a requeue. False if another one could fail the pull. */
  requeue(blob: BlobName): Promise<boolean>
}

export interface RegistryTrialsOptions {
  readonly self: () => PeerId
  readonly sources: Sources
  readonly fallback: Fallback
  readonly rates: Pick<RateService, 'samples' | 'measured' | 'exchange' | 'beginTrial' | 'endTrial'>
  readonly downloads: () => LocalDownloads
  readonly nameOf: (peerId: PeerId) => string | undefined
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

interface OpenTrial {
  readonly trial: Trial
  /** The registry is known to be a source only for this repository. */
  readonly registry: string
  readonly repository: string
  readonly suspect: PeerId
  readonly untilMs: number
}

/** Compares slow sources with their registry, and runs this node's trials: see `ranking/trial.ts`. */
export class RegistryTrials {
  readonly #options: RegistryTrialsOptions
  #open: OpenTrial | undefined
  #isPreparing = false
  #preparedMs = Number.NEGATIVE_INFINITY
  #refreshedMs = Number.NEGATIVE_INFINITY
  /** Whether containerd queues its requests. Before 2.1, a request keeps its slot for the next host. */
  #hasQueue = false
  #unclear: UnclearTrial | undefined
  /** The list of containerd's downloads has named one that is not queued. */
  #isListStale = false
  /** Pending blobs of other images. */
  readonly #foreign = new Set<Digest>()

  constructor(options: RegistryTrialsOptions) {
    this.#options = options
  }

  beginPull(): void {
    this.#unclear = undefined
    this.#options.sources.listed = undefined
    this.#isListStale = false
    this.#foreign.clear()
  }

  /**
   * Whether the registry has proved faster than a slow source. Otherwise a trial begins if one is needed.
   * @param holderOf returns a holder of the blob, or undefined if it comes from a leader
   */
  isFaster(blob: BlobName, comparison: Comparison, holderOf: () => PeerId | undefined): boolean {
    const nowMs = this.#nowMs
    const { rates, self } = this.#options
    const proof = provingTrial(comparison, rates.samples(blob.registry), nowMs)
    if (proof !== undefined) {
      // The source has become slower since this node's trial, which the zone does not know yet.
      if (proof.node === self() && proof.isFaster !== true) {
        rates.measured({ ...proof, registry: blob.registry, isFaster: true })
        void rates.exchange(blob.registry, false, comparison.suspect.peerId)
      }
      this.#close()
      return true
    }
    const terms = this.#current()?.trial.period.trial
    if (terms?.against === comparison.suspect.peerId) {
      terms.requiredRate = comparison.requiredRate
      if (terms.besideRate !== undefined)
        terms.besideRate = Math.max(terms.besideRate, comparison.suspect.registryRate)
    }
    if (terms === undefined && !this.#isPreparing && nowMs - this.#preparedMs >= progressIntervalMs / 2) {
      this.#isPreparing = true
      void this.#prepare(blob, comparison, holderOf).finally(() => {
        this.#isPreparing = false
        this.#preparedMs = this.#nowMs
      })
    }
    return false
  }

  /** Returns what a trial needs from a new request of containerd. */
  async requested(
    blob: BlobName,
    claim: { offset?: number | undefined; canRequeue?: boolean },
  ): Promise<TrialStep | undefined> {
    if (claim.offset === undefined || claim.offset === 0) this.#hasQueue ||= claim.canRequeue === true
    const open = this.#trialFor(blob)
    const step = open?.trial.requested(blob.digest, this.#nowMs)
    if (open?.trial.isLost === true) {
      this.#isListStale = true
      this.#close()
    }
    return open && step && this.#perform(open, step, blob, claim)
  }

  /** Returns what a trial needs from a running request. */
  async progressed(progress: TransferProgress): Promise<TrialStep | 'truncate' | undefined> {
    const open = this.#trialFor(progress)
    if (open === undefined || !progress.canFallBack) return undefined
    const { digest, hasResponded, offset, startOffset } = progress
    const running = this.#options.sources.running(this.#nowMs)
    const step = open.trial.progressed(digest, { hasResponded, running }, this.#nowMs)
    if (step === 'truncate') return step
    const request = { offset: startOffset, canRequeue: this.#hasQueue }
    if (step !== undefined) return this.#leading(progress, await this.#perform(open, step, progress, request))
    // Requests without data must not block the trial that would replace their source.
    const isSuspect = progress.peerId === open.suspect && progress.repository === open.repository
    if (!isSuspect || offset > startOffset || !open.trial.isBlockedBy(running)) return undefined
    open.trial.freed()
    return hasResponded ? 'truncate' : this.#leading(progress, this.#send(progress, request))
  }

  /** Other nodes must not depend on a trial that cannot be faster than their source any more. */
  looked(digest: Digest): void {
    const { trial, registry = '' } = this.#open ?? {}
    const { sources, downloads } = this.#options
    if (trial?.blob.digest !== digest || !sources.own.has(digest)) return
    if (isTooSlow(trial.period, this.#nowMs)) downloads().withdraw({ registry, digest })
  }

  /** Containerd has received a part of a blob from the registry. */
  measured(sample: OwnSample): void {
    const open = this.#current(sample.registry)
    if (open === undefined || sample.against === undefined) return
    const { trial, suspect } = open
    const isOver = sample.isMeasured || trial.period.open.size === 0
    if (!isOver && sample.isFaster !== true) return
    const { bytesPerSecond, isMeasured, registry } = sample
    const peer = this.#options.nameOf(suspect)
    const rates = {
      bytesPerSecond: Math.round(bytesPerSecond),
      requiredRate: Math.round(trial.period.trial?.requiredRate ?? 0),
    }
    this.#options.log.info({ registry, peer, ...rates, isMeasured }, 'a registry was measured')
    const result = sample.isFaster ? 'faster' : isMeasured ? 'slower' : 'unclear'
    if (!sample.isFaster) this.#options.downloads().withdraw({ registry, digest: trial.blob.digest })
    this.#options.metrics.count('starling_registry_trials_total', { result })
    const isClose = 2 * sample.durationMs > (trial.period.trial?.overheadMs ?? 0)
    this.#unclear = result === 'unclear' ? { sizeBytes: trial.blob.remainingBytes, isClose } : undefined
    this.#close()
  }

  /** The blob has arrived, possibly from a peer before the trial could begin. */
  stored(digest: Digest): void {
    if (this.#open?.trial.blob.digest === digest) this.#close()
  }

  async #prepare(blob: BlobName, given: Comparison, holderOf: () => PeerId | undefined): Promise<void> {
    const { rates, fallback, sources, log } = this.#options
    const { registry, repository } = blob
    const { peerId: suspect, bytesPerSecond, uploadRate } = given.suspect
    const plan = async () => this.#plan(blob, given, await this.#listPending())
    if ((await plan()) === undefined) {
      if (this.#nowMs - this.#refreshedMs < refreshMs) return
      this.#refreshedMs = this.#nowMs
      await rates.exchange(registry, false, suspect)
      if ((await plan()) === undefined) return
    }
    const holder = holderOf()
    if (!(await fallback.mayTry(blob, holder))) return
    const first = await plan()
    if (first === undefined) return
    if (first.isGamble && holder !== undefined) {
      const { downloadRate = Number.POSITIVE_INFINITY } = await fallback.originOf(
        { ...blob, digest: first.digest },
        holder,
      )
      if (sourcePolicy.blobMargin * downloadRate <= Math.max(bytesPerSecond, uploadRate)) return
    }
    if (!(await rates.beginTrial(registry, suspect, first.isCheap))) return
    // The keeper's rates may have changed the plan.
    const chosen = await plan()
    if (chosen === undefined) return rates.endTrial(registry, suspect)
    const { digest, remainingBytes, overheadMs } = chosen
    const period = beginPeriod(this.#nowMs, {
      against: suspect,
      overheadMs,
      requiredRate: given.requiredRate,
      // A large blob slows the leader by itself, long after the result is known.
      besideRate: chosen.isCheap ? given.suspect.registryRate : undefined,
    })
    const isRunning = sources.running(this.#nowMs).some((one) => one.digest === digest)
    const trial = new Trial(chosen, this.#hasQueue ? sources.pending(this.#nowMs) : [], period, isRunning)
    this.#open = { trial, registry, repository, suspect, untilMs: this.#nowMs + sourcePolicy.trialMs }
    const fields = { registry, peer: this.#options.nameOf(suspect), digest, remainingBytes }
    log.info(fields, 'a peer is slow, so one layer will measure the registry')
  }

  /** The blob for a trial, if one is needed. */
  #plan(blob: BlobName, given: Comparison, pending: readonly PendingBlob[]) {
    const { rates, sources, self } = this.#options
    const { registries } = sources
    const samples = rates.samples(blob.registry)
    if (this.#isLeft(given.suspect.peerId) || provingTrial(given, samples, this.#nowMs)) return undefined
    // A trial must be clearly faster than all that arrives now, which includes this download from the same registry.
    if (sources.isDownloading(blob, this.#nowMs)) return undefined
    const listedBytes = pending.reduce((sum, one) => sum + one.remainingBytes, 0)
    // Without a list of the queued layers, the pull is expected to take as long again.
    const guessedBytes = this.#hasQueue ? 0 : (given.waitedMs * given.pullRate) / 1000
    const comparison = { ...given, remainingBytes: Math.max(listedBytes, guessedBytes) }
    const { setupRequests, noiseMs, turnaroundsPerDownload } = sourcePolicy
    const overheadMs =
      setupRequests * registries.repository(blob).latencyMs +
      noiseMs +
      turnaroundsPerDownload * sources.load.turnaroundMs
    const choices = this.#hasQueue && !this.#isListStale ? pending : sources.running(this.#nowMs)
    const chosen = chooseTrialBlob(
      choices.filter(({ digest }) => !this.#foreign.has(digest)),
      {
        comparison,
        samples,
        self: self(),
        overheadMs,
        unclear: this.#unclear,
      },
    )
    return chosen && { ...chosen, overheadMs }
  }

  async #listPending(): Promise<PendingBlob[]> {
    const { downloads, sources } = this.#options
    if (sources.listed === undefined || this.#nowMs - sources.listed.atMs > sourcePolicy.queueAgeMs) {
      const listed = await downloads().list()
      const blobs = listed.map(({ digest, sizeBytes, reachedBytes }) => ({
        digest,
        remainingBytes: sizeBytes - reachedBytes,
      }))
      sources.listed = { blobs, atMs: this.#nowMs }
    }
    return sources.pending(this.#nowMs)
  }

  async #perform(
    { trial }: OpenTrial,
    step: TrialStep,
    blob: BlobName,
    request: { offset?: number | undefined; canRequeue?: boolean },
  ): Promise<TrialStep | undefined> {
    if (step === 'registry') return this.#send(blob, request, trial)
    if (request.canRequeue === true && (await this.#options.downloads().requeue(blob))) return step
    trial.blocked(blob.digest)
    return undefined
  }

  #send(
    { registry, repository, digest }: BlobName,
    request: { offset?: number | undefined },
    trial?: Trial,
  ): TrialStep {
    const { sources } = this.#options
    sources.own.started({ registry, repository, digest }, request, this.#nowMs, trial?.period)
    sources.registries.diverted(digest, this.#nowMs)
    return 'registry'
  }

  /** The children of a running transfer keep reading from this node when it falls back. */
  async #leading(blob: BlobName, step: TrialStep | undefined): Promise<TrialStep | undefined> {
    if (step === 'registry') await this.#options.downloads().lead(blob)
    return step
  }

  /** The open trial, unless its blob turns out to belong to another image, which the registry may lack. */
  #trialFor({ registry, repository, digest }: BlobName): OpenTrial | undefined {
    const open = this.#current()
    const isForeign = open?.registry !== registry || open.repository !== repository
    if (!isForeign || open?.trial.blob.digest !== digest) return open
    this.#foreign.add(digest)
    this.#close()
    return undefined
  }

  /** The open trial, if it concerns this registry. */
  #current(registry?: string): OpenTrial | undefined {
    if (this.#open !== undefined && this.#nowMs >= this.#open.untilMs) {
      // The registry is too slow even to show that, so this pull tries no further layer.
      if (!this.#open.trial.isSeeking) this.#unclear = { sizeBytes: Number.POSITIVE_INFINITY, isClose: true }
      this.#close()
    }
    if (this.#open?.trial.isSeeking === true && this.#isLeft(this.#open.suspect)) this.#close()
    return registry === undefined || this.#open?.registry === registry ? this.#open : undefined
  }

  #isLeft(peerId: PeerId): boolean {
    return isSevere(this.#options.sources.peers.penaltyOf(peerId, this.#nowMs)?.cause)
  }

  /** Reports the result to the zone, where other nodes are waiting for it. */
  #close(): void {
    const open = this.#open
    this.#open = undefined
    if (open !== undefined) void this.#options.rates.endTrial(open.registry, open.suspect)
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs()
  }
}
