import type { StoreChange } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import {
  type BlobName,
  type Claim,
  type Found,
  firstProgressMs,
  foundIn,
  type HolderRequest,
  type LookupAnswer,
  type Miss,
  type TransferDecision,
  type TransferProgress,
  type TransferReport,
} from '../../base/core/lookup.ts'
import type { ParsedManifest } from '../../base/core/manifest.ts'
import { isReachable } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Metrics } from '../../base/core/ports.ts'
import { addedBy } from '../../base/core/store-view.ts'
import { upTo } from '../../base/system/within.ts'
import type { SourceModel } from '../flights/planner/claimant-events.ts'
import type { FlightFacts } from '../flights/planner/role-health.ts'
import { defaultFlightSettings } from '../flights/planner/settings.ts'
import { CpuShares, type PullCpuTimes } from './cpu-shares.ts'
import { Fallback, type FallbackOptions } from './fallback.ts'
import { MirrorBypass } from './mirror-bypass.ts'
import { PeerRanking, type PeerRankingOptions } from './peer-ranking.ts'
import { sourcePolicy } from './ranking/policy.ts'
import { isMetadata, PullStart } from './ranking/pull-start.ts'
import type { Pull } from './ranking/pulls.ts'
import { rateFacts } from './ranking/rate-facts.ts'
import { decide, type Facts, mayUseRegistry, needsQueue, type SpoolFacts } from './ranking/rules.ts'
import type { Situation } from './ranking/situation.ts'
import { recentRate } from './ranking/zone-rates.ts'
import type { RateService } from './rates/service.ts'
import { type LocalDownloads, RegistryTrials, type RegistryTrialsOptions } from './registry-trials.ts'

export interface SourceSelectorOptions
  extends PeerRankingOptions,
    Pick<RegistryTrialsOptions, 'sampleBlob' | 'capacity' | 'ownLink'>,
    Pick<FallbackOptions, 'isReachable' | 'checkAccess' | 'isEmbeddedSource' | 'seesDownloads'> {
  readonly rates: RegistryTrialsOptions['rates'] & Pick<RateService, 'askHolder'>
  readonly downloads: () => LocalDownloads
  /** Reads from the local store. Never rejects. */
  readonly readManifest: (digest: Digest) => Promise<ParsedManifest | undefined>
  /** See `CpuShares`. */
  readonly cpuTimes?: () => PullCpuTimes | undefined
  readonly metrics: Metrics
}

const noSpools: SpoolFacts = { isDiskBound: false, isReadAheadDue: () => false }

/**
 * Applies the model of the sources (`ranking/`) to the lookups and running transfers of all threads. Workers replace a
 * holder that fails, but only `progressed` moves a working transfer, and only `isLastSource` lets one fall back.
 */
export class SourceSelector extends PeerRanking implements SourceModel {
  readonly #options: SourceSelectorOptions
  readonly #fallback: Fallback
  readonly #trials: RegistryTrials
  readonly #bypass: MirrorBypass
  readonly #cpu: CpuShares

  constructor(options: SourceSelectorOptions) {
    super(options)
    this.#options = options
    const { sources } = this
    this.#fallback = new Fallback({ ...options, sources })
    this.#trials = new RegistryTrials({
      ...options,
      sources,
      fallback: this.#fallback,
      self: () => this.self,
      zones: () => new Set(options.membership.members().map(({ record }) => record.zone)).size,
      nameOf: (peerId) => this.member(peerId)?.record.name,
    })
    this.#cpu = new CpuShares(options.cpuTimes)
    this.#bypass = new MirrorBypass({
      ...options,
      cpu: this.#cpu,
      sources,
      fallback: this.#fallback,
      self: () => this.self,
      holderOf: ({ registry, digest }) => this.candidatesFor(registry, digest).candidates[0]?.peer.peerId,
    })
  }

  /** See `MirrorBypass.starvedAtMs`. */
  get starvedAtMs(): number {
    return this.#bypass.starvedAtMs
  }

  grew(digest: Digest, offset: number, sizeBytes: number | undefined): void {
    const sample = this.sources.grew(digest, offset, sizeBytes, this.nowMs)
    this.#trials.looked(digest)
    if (sample === undefined) return
    this.#options.rates.measured(sample)
    this.#trials.measured(sample)
    this.#bypass.measured(sample)
  }

  feedRate(blob: BlobName): number | undefined {
    return this.sources.feedRate(blob)
  }

  downloadRate(digest: Digest): ReturnType<SourceModel['downloadRate']> {
    return this.sources.own.rate(digest, this.nowMs)
  }

  started(peerId: PeerId): void {
    this.sources.peers.of(peerId).running++
  }

  finished(report: TransferReport): void {
    const { peerId, outcome } = report
    if (outcome === 'complete') this.#options.heard?.heard(peerId)
    this.observe(peerId, () => this.sources.finished(report, this.timeoutMs(peerId), this.nowMs))
  }

  storeChanged(change: StoreChange): void {
    for (const { digest, sizeBytes } of addedBy(change).blobs) {
      this.grew(digest, sizeBytes, sizeBytes)
      this.sources.registries.stored(digest, this.nowMs)
      this.#trials.stored(digest)
    }
  }

  /** Decides whether a running transfer stays with its peer. @param follower undefined if the peer is a holder */
  async progressed(
    progress: TransferProgress,
    follower: FlightFacts,
    spools = noSpools,
  ): Promise<TransferDecision> {
    const { log, metrics } = this.#options
    const { peerId, digest } = progress
    const facts = { ...this.#record(progress, follower), ...spools }
    // The responses are cached, and may take as long over a slow link as the request for the peer's load.
    if (mayUseRegistry(facts)) void facts.canTryRegistry()
    const { rule, decision, penalty } = await this.#decide(facts)
    if (penalty !== undefined && !this.isSkipped(penalty.peerId))
      this.observe(penalty.peerId, () => this.sources.avoid(penalty.peerId, penalty.cause, this.nowMs), rule)
    if (decision.action === 'ask-load') this.sources.peers.of(peerId).loadAskedMs = this.nowMs
    const fields = { rule, action: decision.action, digest, peer: this.member(peerId)?.record.name }
    if ('reason' in decision) {
      metrics.count('starling_sources_left_total', { reason: decision.reason })
      const message =
        decision.action === 'detach' ? 'a transfer frees its download slot' : 'a transfer leaves its peer'
      log.info({ ...fields, reason: decision.reason }, message)
    } else if (rule !== undefined) log.debug(fields, 'a transfer stays with its peer')
    const recovered = progress.retryable?.filter(
      (one) => this.usable(one) && this.isHealthyFor(one, progress),
    )
    return decision.action === 'stay' && recovered?.length ? { ...decision, recovered } : decision
  }

  /** Applies the rules. A comparison may begin a trial or learn a trial's result, and neither waits for the next report. */
  async #decide(facts: Facts, mayRevise = true): ReturnType<typeof decide> {
    const { progress, pull } = facts
    const known = this.#options.rates.samples(progress.registry)
    const result = await decide(facts)
    const { rule, comparison } = result
    if (rule === undefined && needsQueue(facts)) this.#trials.listQueue(pull)
    if (comparison === undefined) return result
    const hasBegun = await this.#trials.compare(progress, comparison, () => this.#holderOf(facts))
    const samples = this.#options.rates.samples(progress.registry)
    const hasNews = hasBegun || samples.some((sample) => !known.includes(sample))
    return rule === 'slow-source' && hasNews && mayRevise
      ? this.#decide({ ...facts, samples: this.#trials.planner.samples(pull, comparison) }, false)
      : result
  }

  /** Records a transfer's progress, and returns the facts for the rules. */
  #record(progress: TransferProgress, follower: FlightFacts): Omit<Facts, keyof SpoolFacts> {
    const { sources, self, nowMs } = this
    const { peerId } = progress
    const { parent, lost, backTo, isMoved = false, blocksLead = false, isRoleEnded = false } = follower ?? {}
    const pull = sources.pulls.of(progress)
    this.#cpu.sample(nowMs)
    const situation: Situation = {
      progress,
      pull,
      parent,
      holders: () => this.healthyHolders(progress).map(({ peer }) => peer.peerId),
      timeoutMs: parent?.timeoutMs ?? this.timeoutMs(peerId),
      distanceMs: Math.max(
        ...[peerId, parent?.root ?? peerId].map((one) => (this.isNear(one) ? 0 : this.roundTripMs(one))),
      ),
      isOverloaded: this.isOverloaded,
    }
    this.observe(peerId, () => sources.progressed(situation, nowMs))
    const known = sources.knowledge(pull, nowMs)
    const isMetered = this.#options.settings().isMetered && pull.total.rate(sourcePolicy.meteredWaitMs) !== 0
    const { isBottleneck } = pull.load
    const rates =
      isMetered || isBottleneck || this.isSkipped(peerId) ? undefined : rateFacts(situation, known, nowMs)
    const ownComparison = isBottleneck ? this.#bypass.progressed(situation, known.remainingBytes) : undefined
    const silentMs = nowMs - sources.peers.of(peerId).receivedAtMs
    return {
      ...situation,
      known,
      rates,
      ownComparison,
      samples: this.#trials.planner.samples(pull, ownComparison ?? rates?.comparison),
      lost,
      backTo,
      isMoved,
      blocksLead,
      isRoleEnded,
      isDead: this.member(peerId)?.state === 'dead',
      isSilent: silentMs >= this.patienceMs(defaultFlightSettings.patienceMs),
      isFlowing: silentMs <= 1.2 * firstProgressMs,
      candidateOf: (other) => (this.isExpectedToServe(other, progress) ? this.parentOf(other) : undefined),
      isMetadataLate: () => this.#isLateMetadata(progress),
      canRegistryReplace: () => this.#fallback.replaces(progress, [peerId]),
      canTryRegistry: () => this.#fallback.mayTry(progress, this.#holderOf(situation)),
      trialStep: () => this.#trials.progressed(progress),
      isMetered,
      self,
      nowMs,
    }
  }

  /** The holder from which a transfer's data originates, or else any. Undefined if a leader is downloading the blob. */
  #holderOf({ progress: { peerId, registry, digest }, parent }: Situation): PeerId | undefined {
    if (parent === undefined) return peerId
    const holders = this.candidatesFor(registry, digest).candidates.map(({ peer }) => peer.peerId)
    return holders.find((holder) => holder === (parent.root ?? peerId)) ?? holders[0]
  }

  /** Whether the registry should send this blob because the pull's start has waited too long: see `PullStart`. */
  async #isLateMetadata(blob: BlobName): Promise<boolean> {
    const { isMetered, stallTimeoutMs } = this.#options.settings()
    const { start } = this.sources.pulls.of(blob)
    if (isMetered || start?.isLate(this.patienceMs(stallTimeoutMs), this.nowMs) !== true) return false
    if (!isMetadata(blob.digest, await this.#options.downloads().list())) return false
    start.hasFallenBack = true
    return true
  }

  /** See `RegistryControl.isLastSource`. */
  async isLastSource({ peerId, unavailability, ...blob }: HolderRequest): Promise<boolean> {
    if (this.healthyHolders(blob).some(({ peer }) => peer.peerId !== peerId) && unavailability !== 'busy')
      return false
    if (this.#isAwaited(peerId) || (unavailability === 'stalled' && this.#mayBeStarved(peerId))) return true
    const isPromising =
      unavailability === 'busy' ||
      (unavailability === 'stalled' && this.sources.peers.of(peerId).lostMs < sourcePolicy.lastSourceMs)
    return isPromising && this.usable(peerId) !== undefined && !(await this.#fallback.isUp(blob, [peerId]))
  }

  /**
   * Whether a stalled holder gets a second connection. Packet loss starves a connection while other nodes fill the link
   * to the holder's zone, and the registry is probably behind the same link. A second timeout makes the holder unresponsive.
   */
  #mayBeStarved(peerId: PeerId): boolean {
    const { timeoutResponses, lateMs } = sourcePolicy
    const stallMs = this.#options.settings().stallTimeoutMs + timeoutResponses * this.roundTripMs(peerId)
    const isShared = this.isFar(peerId) && this.sources.peers.of(peerId).load.peers > 1
    return isShared && this.parentOf(peerId) !== undefined && 2 * stallMs < lateMs
  }

  /** See `RegistryControl.rateForNewNode`. */
  async rateForNewNode(blob: BlobName): Promise<number> {
    const { settings, rates } = this.#options
    const holder = this.candidatesFor(blob.registry, blob.digest).candidates[0]?.peer.peerId ?? this.self
    if (settings().isMetered || !(await this.#fallback.servesNewNode(blob, holder))) return 0
    return recentRate(rates.samples(blob.registry), this.nowMs)
  }

  /** Containerd resolves an image. @param root its digest, unless the registry resolves it */
  beginPull(image: Omit<BlobName, 'digest'>, root: Digest | undefined, keepsPenalties = false): void {
    const { sources, nowMs } = this
    if (!keepsPenalties) sources.peers.relax(nowMs)
    sources.pulls.begin(image, nowMs, root === undefined ? new PullStart(nowMs) : undefined, root)
  }

  /** Records a request of containerd. Returns why it must not go to peers now, if there is a reason. */
  async requested(
    blob: BlobName,
    claim: Claim,
    isStored: boolean,
  ): Promise<'late-metadata' | 'cpu-starved' | 'trial' | 'requeue' | undefined> {
    const pull = await this.#pullOf(blob)
    pull.requested(blob.digest, claim, this.nowMs)
    this.sources.registries.requested(blob, pull.start !== undefined, this.nowMs)
    if (isStored) return undefined
    this.#cpu.sample(this.nowMs)
    if (pull.start?.hasFallenBack && (await this.#isLateMetadata(blob))) return 'late-metadata'
    const step = claim.lost.length === 0 ? await this.#trials.requested(blob, claim) : undefined
    const isBypassed = step === undefined && this.nowMs < pull.bypassedUntilMs
    if (isBypassed && (await this.#bypass.divert(blob, claim))) return 'cpu-starved'
    return step && (step === 'registry' ? 'trial' : 'requeue')
  }

  /** Records the source to which containerd was sent. @param offered the catalog's answer */
  answered(blob: BlobName, claim: Claim, answer: LookupAnswer, offered: LookupAnswer): void {
    const { own, registries } = this.sources
    if (answer.found || this.#options.isEmbeddedSource?.(blob)) own.abandoned(blob.digest)
    else own.started(blob, claim, this.nowMs)
    if (!answer.found && offered.found && claim.lost.length === 0)
      registries.sentToRegistry(blob.digest, this.nowMs)
  }

  /** See `Pulls.hasOtherImages`. */
  hasOtherImages(blob: BlobName): boolean {
    return this.sources.pulls.hasOtherImages(this.sources.pulls.of(blob))
  }

  /** Containerd stores a manifest before it requests the blobs in it. A disk that hangs must not delay the request. */
  async #pullOf(blob: BlobName): Promise<Pull> {
    const { pulls } = this.sources
    const reads = pulls.unread(blob, this.nowMs).map(async ({ pull, digest }) => {
      const manifest = await this.#options.readManifest(digest)
      if (manifest !== undefined) pull.manifestRead(digest, manifest)
    })
    if (reads.length > 0) await upTo(sourcePolicy.noiseMs, Promise.all(reads))
    return pulls.assign(blob, this.nowMs)
  }

  /** Turns an answer into a miss if the registry is preferred to all of its holders. A slow holder still serves a HEAD request. */
  async withoutAvoided(blob: BlobName, answer: Found | Miss, method?: 'head'): Promise<Found | Miss> {
    const offered = answer.found && answer.source !== 'store' ? answer.candidates.map(({ peer }) => peer) : []
    // A holder that refuses is no alternative to an avoided one. If all refuse, they are requested again.
    const peers = offered.filter(({ peerId }) => this.isSkipped(peerId) || !this.refuses(peerId, blob))
    const ids = peers.map(({ peerId }) => peerId)
    const isSkipped = (peerId: PeerId) =>
      this.penaltyOf(peerId)?.cause === 'unresponsive'
        ? !this.#isAwaited(peerId)
        : method !== 'head' && this.isSkipped(peerId)
    if (ids.length === 0 || !ids.every(isSkipped) || !(await this.#fallback.replaces(blob, ids)))
      return answer
    return fallingBack(
      blob,
      peers.map(({ name, peerId }) => `${name} is ${this.penaltyOf(peerId)?.cause}`).join(', '),
    )
  }

  /** The catalog omits a holder that was declared dead, although a metered pull is still waiting for it. */
  withAwaited(blob: BlobName, answer: Found | Miss): Found | Miss {
    const { lastHolder } = this.sources.registries.repository(blob)
    const member = lastHolder && this.member(lastHolder)
    if (answer.found || member === undefined || isReachable(member.state)) return answer
    const { peerId } = member.record
    const isRecent = this.nowMs - this.sources.peers.of(peerId).receivedAtMs < sourcePolicy.meteredWaitMs
    if (!isRecent || !this.#isAwaited(peerId)) return answer
    return foundIn('holders', blob, [this.candidate(member)])
  }

  /** Whether `transfer.metered` makes this node wait for a peer that has stopped delivering. */
  #isAwaited(peerId: PeerId): boolean {
    const { settings, quarantine } = this.#options
    const state = this.member(peerId)?.state ?? 'left'
    if (!settings().isMetered || state === 'left' || quarantine?.has(peerId) === true) return false
    const { failures, receivedAtMs } = this.sources.peers.of(peerId)
    if (failures === undefined || receivedAtMs > failures.lastMs) return true
    return this.nowMs - failures.sinceMs < sourcePolicy.meteredWaitMs
  }
}

/** The miss for a blob that peers could serve. */
export function fallingBack({ registry, digest }: BlobName, why: string): Miss {
  const detail = `falling back to ${registry} for ${digest}: ${why}`
  return { found: false, registry, miss: 'no-holder', cause: 'holders-avoided', detail }
}
