import { type BlobName, downloadSlots, ingestStepBytes } from '../../base/core/lookup.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { OwnLink } from './capacity/own-link.ts'
import type { CapacityTests } from './capacity/service.ts'
import type { DownloadList } from './download-list.ts'
import type { Fallback } from './fallback.ts'
import { reassess } from './ranking/own-downloads.ts'
import { sourcePolicy } from './ranking/policy.ts'
import type { Pull } from './ranking/pulls.ts'
import { type Comparison, provingTrial, trialReason } from './ranking/registry-comparison.ts'
import type { TrialPlan } from './ranking/trial.ts'
import { chooseTrialBlob, type TrialBlob } from './ranking/trial-blob.ts'
import type { RateSample } from './ranking/zone-rates.ts'
import type { RateService } from './rates/service.ts'
import { type Preview, type PreviewOptions, previewTrial } from './trial-preview.ts'

/** A node whose knowledge suggests no trial updates that knowledge at most this often. */
const refreshMs = 30_000

export interface TrialPlannerOptions extends PreviewOptions {
  readonly self: () => PeerId
  /** The number of zones in the cluster. */
  readonly zones: () => number
  readonly fallback: Fallback
  readonly rates: Pick<RateService, 'samples' | 'measured' | 'exchange' | 'beginTrial' | 'endTrial'>
  readonly capacity: Pick<CapacityTests, 'test' | 'hasPassed'>
  readonly ownLink: Pick<OwnLink, 'test' | 'isFull'>
}

/**
 * Whether this node's own link would explain the rate, because data is arriving and has not been faster. A starved node could fail
 * the test of its link for lack of CPU time.
 */
function mayFillLink({ load }: Pull, { suspect, steadyRate, slowedMs }: Comparison): boolean {
  if (suspect.isSelf || load.isStarved || slowedMs !== undefined) return false
  return suspect.kind === 'link' || suspect.isFollower === true || steadyRate !== undefined
}

/** A trial cannot be stopped, so this first collects all cheaper evidence. The blob is chosen again after each step. */
export class TrialPlanner {
  readonly #options: TrialPlannerOptions
  readonly #list: DownloadList
  #refreshedMs = Number.NEGATIVE_INFINITY

  constructor(options: TrialPlannerOptions, list: DownloadList) {
    this.#options = options
    this.#list = list
  }

  /** The zone's rates as they apply to a comparison. Code that begins a trial and code that predicts one must both use these. */
  samples(pull: Pull, comparison: Comparison | undefined): readonly RateSample[] {
    const samples = this.#options.rates.samples(pull.name.registry)
    if (comparison === undefined) return samples
    const timing = this.#timing(pull)
    return samples.map((sample) => reassess(sample, comparison.requiredRate, timing))
  }

  /** Returns a trial if one is needed. The caller then has the zone's turn, and must end it. */
  async plan(
    blob: BlobName,
    initial: Comparison,
    holderOf: () => PeerId | undefined,
  ): Promise<TrialPlan | undefined> {
    const { rates, fallback, sources, capacity, ownLink } = this.#options
    const { registry } = blob
    const pull = sources.pulls.of(blob)
    const { peerId: suspect, uploadRate, isNearHolder, isSelf } = initial.suspect
    const choose = () => this.#choose(pull, initial)
    if ((await choose()) === undefined) {
      if (this.#nowMs - this.#refreshedMs < refreshMs) return undefined
      this.#refreshedMs = this.#nowMs
      await rates.exchange(registry, false, suspect)
      if ((await choose()) === undefined) return undefined
    }
    const holder = holderOf()
    const first = (await fallback.mayTry(blob, holder)) ? await choose() : undefined
    if (first === undefined) return undefined
    const downloadRate = async (peerId: PeerId) =>
      (await fallback.originOf({ ...blob, digest: first.digest }, peerId)).downloadRate ??
      Number.POSITIVE_INFINITY
    if (first.isSpeculative && holder && sourcePolicy.blobMargin * (await downloadRate(holder)) <= uploadRate)
      return undefined
    // If the registry is known to be fast, the trial tests only this node's containerd, so no other trial can replace it.
    const isLocal = isSelf && trialReason(initial, this.samples(pull, initial), suspect) === 'expected'
    if (!isLocal && !(await rates.beginTrial(registry, suspect, first.isCheap, isNearHolder)))
      return undefined
    let chosen = await choose()
    let preview: Preview
    // A preview would be as starved as the transfers.
    if (chosen !== undefined && !isSelf && (!chosen.isCheap || chosen.isSpeculative)) {
      const { overheadMs } = this.#timing(pull)
      preview = await previewTrial({ ...blob, digest: chosen.digest }, initial, overheadMs, this.#options)
      chosen = preview === 'slower' ? undefined : await choose()
    }
    if (chosen?.needsEvidence && preview !== 'faster' && initial.steadyRate !== undefined) {
      await capacity.test(suspect, initial.steadyRate)
      chosen = await choose()
    }
    if (chosen?.needsEvidence && preview !== 'faster' && mayFillLink(pull, initial)) {
      // If the holder has downloaded the layer faster, only the network between the nodes may be slow, which the test uses too.
      if (!holder || (await downloadRate(holder)) < initial.requiredRate)
        await ownLink.test(suspect, initial.pullRate)
      chosen = await choose()
    }
    if (chosen === undefined) await rates.endTrial(registry, suspect)
    return chosen && this.#planFor(pull, initial, chosen)
  }

  #planFor(pull: Pull, { suspect, requiredRate }: Comparison, blob: TrialBlob): TrialPlan {
    const { sources } = this.#options
    const { digest, isCheap, substitutes } = blob
    const { overheadMs } = this.#timing(pull)
    // Followers that return to the suspect bring a second copy of the blob, and one slow link may carry both, also within a zone.
    // Unless that copy is small and stays in the zone, they return only if the trial is far slower.
    const keptRate =
      isCheap && !suspect.isFar ? undefined : suspect.bytesPerSecond / (sourcePolicy.margin * downloadSlots)
    return {
      pull,
      blob,
      substitutes,
      terms: {
        against: suspect.peerId,
        overheadMs,
        requiredRate,
        keptRate,
        besideRate: suspect.averageRate,
        isCheap,
      },
      pending: pull.hasQueue ? sources.pending(pull, this.#nowMs) : [],
      hasSlot: sources.running(this.#nowMs).some((one) => one.digest === digest),
      isExclusive: suspect.isSelf === true,
    }
  }

  /** The blob for a trial, if one is needed. */
  async #choose(pull: Pull, initial: Comparison): Promise<TrialBlob | undefined> {
    await this.#list.update(pull)
    const { sources, self, zones } = this.#options
    const { suspect, requiredRate } = initial
    const nowMs = this.#nowMs
    const samples = this.samples(pull, initial)
    if (sources.peers.isSkipped(suspect.peerId, nowMs) || provingTrial(initial, samples, nowMs))
      return undefined
    // The source can recover during the planning, which takes seconds over a long round trip.
    const rate = pull.total.rate(sourcePolicy.measuredMs, -downloadSlots * ingestStepBytes) ?? 0
    if (!suspect.isSelf && rate >= requiredRate) return undefined
    // A trial must be clearly faster than all that arrives now, which includes this download from the same registry.
    if (sources.isDownloading(pull, nowMs)) return undefined
    const pending = sources.pending(pull, nowMs)
    const listedBytes = pending.reduce((sum, one) => sum + one.remainingBytes, 0)
    // Without a list of the queued layers, the pull is expected to take as long again.
    const guessedBytes = pull.hasQueue ? 0 : (initial.waitedMs * initial.pullRate) / 1000
    const choices = pull.hasQueue && !pull.isListStale ? pending : sources.running(nowMs)
    return chooseTrialBlob(
      choices.filter(({ digest }) => !pull.foreign.has(digest)),
      {
        comparison: { ...initial, remainingBytes: Math.max(listedBytes, guessedBytes) },
        samples,
        self: self(),
        ...this.#timing(pull),
        unclear: pull.unclearTrial,
        // A slow download looks slow from every zone, but a slow link only from those behind it.
        zones: suspect.kind === 'waiting' ? zones : () => 1,
        isExcused: this.#isExcused(pull, initial),
      },
    )
  }

  /** Whether the bottleneck is not the suspect, but its source, the uplink or this node's link. */
  #isExcused(pull: Pull, comparison: Comparison): boolean {
    const { sources, capacity, ownLink } = this.#options
    const { suspect, steadyRate, pullRate } = comparison
    // A follower compares its own source with the registry. For a public image, the preview is cheap enough.
    if (suspect.isFollower && sources.registries.repository(pull.name).access(this.#nowMs) === 'denied')
      return true
    if (steadyRate !== undefined && capacity.hasPassed(suspect.peerId, steadyRate)) return true
    return mayFillLink(pull, comparison) && ownLink.isFull(pullRate) === true
  }

  #timing(pull: Pull) {
    const { setupRequests, noiseMs, turnaroundsPerDownload, slowStartRoundTrips } = sourcePolicy
    const { latencyMs } = this.#options.sources.registries.repository(pull.name)
    const overheadMs = setupRequests * latencyMs + noiseMs + turnaroundsPerDownload * pull.load.turnaroundMs
    return { overheadMs, slowStartMs: slowStartRoundTrips * latencyMs }
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs()
  }
}
