import { LRUCache } from 'lru-cache'
import type { Digest } from '../../core/digest.ts'
import {
  type BlobName,
  ingestStepBytes,
  type ParentView,
  progressIntervalMs,
  type RegistryMeasurement,
  type RegistryProbe,
  type TransferProgress,
  type TransferReport,
} from '../../core/lookup.ts'
import type { PeerId } from '../../core/peer-id.ts'
import { Meter } from './meter.ts'
import { type PeerRecord, PeerRecords } from './peer-records.ts'
import { sourcePolicy } from './policy.ts'
import { RegistryRecords } from './registry-records.ts'
import { type RateEvidence, requiredRate } from './required-rate.ts'

/** The circumstances of a running transfer. */
export interface Situation {
  readonly progress: TransferProgress
  /** Undefined if the peer is a holder. */
  readonly parent: ParentView | undefined
  readonly timeoutMs: number
  /** The healthy holders of the blob, best first. */
  readonly holders: () => readonly PeerId[]
}

/** `ask-load`: the peer's load is needed first. `probe`: the registry's rate is. `leave` concerns only this blob. */
export type Decision =
  | { readonly action: 'stay' | 'ask-load' | 'leave' }
  | { readonly action: 'switch'; readonly to: PeerId }
  | { readonly action: 'probe'; readonly probe: RegistryProbe }

const stay: Decision = { action: 'stay' }
const infinite = Number.POSITIVE_INFINITY

/** The model of the sources: one record for each peer and registry, and the comparison between them. */
export class Sources {
  readonly peers = new PeerRecords()
  readonly registries = new RegistryRecords()
  readonly #zoneOf: (peerId: PeerId) => string | undefined
  /** Everything that the current pulls receive. */
  #total = new Meter()
  /** The best rate of any pull, which shows that this node's own link is at least as fast. */
  #peakRate = 0
  #pullBeganMs = Number.NEGATIVE_INFINITY
  readonly #running = new LRUCache<Digest, { readonly remainingBytes: number; readonly atMs: number }>({
    max: 256,
  })

  /** @param zoneOf returns undefined for this node's own zone */
  constructor(zoneOf: (peerId: PeerId) => string | undefined) {
    this.#zoneOf = zoneOf
  }

  /** Counts data for containerd, from any source. A pause of a whole timeout begins a new measurement. */
  received(bytes: number, waitedMs: number, nowMs: number): void {
    if (nowMs - waitedMs - this.#total.updatedMs > sourcePolicy.measuredMs) this.#total = new Meter()
    this.#total.add(bytes, waitedMs, nowMs)
    this.#peakRate = Math.max(this.#peakRate, this.#total.measured ?? 0)
  }

  beginPull(nowMs: number): void {
    this.#pullBeganMs = nowMs
    this.peers.beginPull(nowMs)
  }

  finished(report: TransferReport, timeoutMs: number, nowMs: number): void {
    const { peerId, rest } = report
    if (rest !== undefined) this.#count({ peerId, ...rest }, !rest.isParent, nowMs)
    if (rest !== undefined && report.outcome === 'unreachable') this.registries.unserved(rest.digest, nowMs)
    this.peers.finished(report, timeoutMs, nowMs)
  }

  /** The rate at which a peer uploads to all its peers, judged by this node's share. Undefined if a limit explains it. */
  uploadRate(peerId: PeerId): number | undefined {
    const { load, meter } = this.peers.of(peerId)
    const { peers, limitBytesPerSecond } = load
    const rate = meter.rate(sourcePolicy.measuredMs) ?? infinite
    return rate * sourcePolicy.limitTolerance >= limitBytesPerSecond ? undefined : rate * peers
  }

  /** Records a transfer's progress. It must precede `decide`. */
  progressed({ progress, parent, timeoutMs }: Situation, nowMs: number): void {
    const { digest, offset, sizeBytes = parent?.sizeBytes } = progress
    const record = this.#count(progress, parent === undefined || parent.bottleneck === 'link', nowMs)
    if (sizeBytes !== undefined) {
      this.#running.set(digest, { remainingBytes: sizeBytes - offset, atMs: nowMs })
      if (progress.canFallBack) this.registries.repository(progress).saw(digest, sizeBytes, nowMs)
    }
    const registry = this.registries.registry(progress.registry)
    registry.reportedRate = Math.max(registry.reportedRate, parent?.registryRate ?? 0)
    // A holder's request times out by itself, but a parent may be waiting for data.
    const starvedMs = Math.min(parent?.starvedMs ?? 0, nowMs - record.receivedAtMs)
    if (starvedMs >= timeoutMs && record.load.limitBytesPerSecond === infinite)
      record.penalty.impose('unresponsive', nowMs)
  }

  /** Compares a transfer's source with the alternatives, and penalizes a peer that is clearly slower. */
  decide(situation: Situation, nowMs: number): Decision {
    const { progress, parent, timeoutMs } = situation
    const record = this.peers.of(progress.peerId)
    const evidence = this.#evidence(situation, record, nowMs)
    if (evidence === undefined) return stay
    // A parent that waits for its own source gets time to leave that source first.
    const factor = parent?.bottleneck === 'source' ? 3 : 1
    const judged = { ...evidence, minWindowMs: factor * evidence.minWindowMs }
    const required = requiredRate(judged, factor * sourcePolicy.farCostMs)
    const faster = this.#fasterHolder(situation, requiredRate(evidence, sourcePolicy.nearCostMs), required)
    const verdict =
      faster ?? (progress.canFallBack ? this.#registryVerdict(situation, judged, required, nowMs) : undefined)
    if (verdict === undefined) return stay
    // Other nodes may have joined the rollout since the response began.
    if (evidence.unseenBytes === 0 && nowMs - record.loadAtMs > timeoutMs / 2) {
      const askedAgoMs = nowMs - record.loadAskedMs
      if (askedAgoMs < timeoutMs / 2) return stay
      if (askedAgoMs > 2 * timeoutMs) {
        record.loadAskedMs = nowMs
        return { action: 'ask-load' }
      }
    }
    return this.#apply(verdict, situation, record, nowMs)
  }

  /** Records the result of a probe that `decide` or `checkAccess` requested. */
  probed(probe: RegistryProbe, result: RegistryMeasurement, nowMs: number): void {
    const record = this.registries.registry(probe.registry)
    record.isRunning = false
    this.registries.repository(probe).probed(result.access, nowMs)
    if (result.access === 'serves' && probe.bytesPerSecond > 0)
      record.probe = { ...result, required: probe.bytesPerSecond, atMs: nowMs }
  }

  /** Returns a probe that finds out only whether the registry serves this blob, unless that is known or in progress. */
  checkAccess(blob: BlobName, nowMs: number): RegistryProbe | undefined {
    const record = this.registries.registry(blob.registry)
    if (record.isRunning || this.registries.repository(blob).access(nowMs) !== undefined) return undefined
    record.isRunning = true
    const { registry, repository, digest } = blob
    return { registry, repository, digest, sizeBytes: 1, bytesPerSecond: 0, budgetBytes: 0 }
  }

  #apply(verdict: Verdict, { progress, parent }: Situation, record: PeerRecord, nowMs: number): Decision {
    const registry = this.registries.registry(progress.registry)
    if (verdict === 'trial') registry.trialAtMs = nowMs
    if (verdict === 'trial' || (verdict === 'registry' && parent?.isQueued === true))
      return { action: 'leave' }
    if (verdict === 'registry') {
      record.penalty.impose('slower-than-registry', nowMs)
      // The next source is not blamed for this one. Old rates justify one takeover, and return if it helps.
      this.#total = new Meter()
      record.peakRate = 0
      if (parent?.bottleneck !== 'source') registry.reportedRate = this.#peakRate = 0
      return stay
    }
    if ('probe' in verdict) {
      registry.isRunning = true
      return { action: 'probe', probe: verdict.probe }
    }
    if (verdict.isMeasured && (parent?.bottleneck ?? 'link') === 'link')
      record.penalty.impose('slower-than-peer', nowMs)
    return { action: 'switch', to: verdict.to }
  }

  #count(
    {
      peerId,
      digest,
      bytes,
      waitedMs,
      load,
    }: Pick<TransferProgress, 'peerId' | 'digest' | 'bytes' | 'waitedMs' | 'load'>,
    hasData: boolean,
    nowMs: number,
  ): PeerRecord {
    const record = this.peers.of(peerId)
    this.received(bytes, waitedMs, nowMs)
    if (hasData) record.meter.add(bytes, waitedMs, nowMs)
    record.peakRate = Math.max(record.peakRate, record.meter.measured ?? 0)
    if (load !== undefined) Object.assign(record, { load, loadAtMs: nowMs })
    if (bytes > 0) {
      record.receivedAtMs = nowMs
      this.peers.responded(record)
      this.registries.supplied(digest, bytes)
    }
    return record
  }

  /** Undefined while the peer cannot be blamed for the delay. */
  #evidence(
    { progress, parent, timeoutMs }: Situation,
    record: PeerRecord,
    nowMs: number,
  ): RateEvidence | undefined {
    if (parent?.bottleneck === 'elsewhere') return undefined
    const running = [...this.#running.values()].filter(({ atMs }) => nowMs - atMs <= 1.5 * progressIntervalMs)
    const remainingBytes = running.reduce((sum, one) => sum + one.remainingBytes, 0)
    const common = { meter: this.#total, remainingBytes, minWindowMs: timeoutMs }
    if (parent === undefined || parent.bottleneck === 'link') {
      const rate = record.meter.rate(timeoutMs)
      if (rate === undefined || this.uploadRate(progress.peerId) === undefined) return undefined
      return {
        ...common,
        meter: record.meter,
        minBytesPerSecond: rate,
        unseenBytes: 0,
        sharers: record.load.peers,
      }
    }
    const largestBytes = this.registries.repository(progress).largest?.sizeBytes ?? ingestStepBytes
    const unseenBytes = Math.min(ingestStepBytes, largestBytes)
    const unseen = { ...common, unseenBytes, sharers: 1 }
    if (parent.bottleneck === 'source') return { ...unseen, minBytesPerSecond: parent.bytesPerSecond }
    // A new leader is not blamed for the delay that its predecessor caused.
    if (parent.isQueued && parent.sinceTakeoverMs < sourcePolicy.queuedMs) return undefined
    if (parent.isQueued) return { ...unseen, minBytesPerSecond: 0, minWindowMs: sourcePolicy.queuedMs }
    return { ...unseen, minBytesPerSecond: (unseenBytes * 1000) / Math.max(timeoutMs, parent.quietMs) }
  }

  /** An unmeasured holder is assumed to be as fast as the best measured peer of its zone. */
  #fasterHolder({ progress, parent, holders }: Situation, near: number, far: number): Verdict | undefined {
    if (near === infinite) return undefined
    const { peerId } = progress
    const zone = this.#zoneOf(peerId)
    for (const to of holders().filter((other) => other !== peerId)) {
      const toZone = this.#zoneOf(to)
      // Without any comparison, one other holder is tried. Followers do not try, because they would all pick it.
      const guess = parent !== undefined ? 0 : toZone === zone ? infinite : this.#bestRate(zone, peerId)
      const measured = this.#rateOf(this.peers.find(to))
      // Small layers show too low a rate. A follower moves only once, so it can afford to be optimistic.
      const hope = parent !== undefined && toZone === undefined ? this.#peakRate : 0
      const rate = Math.max(hope, measured ?? this.#bestRate(toZone, peerId) ?? guess ?? 0)
      const required = toZone === undefined || toZone === zone ? near : far
      if (required < infinite && rate >= required) return { to, isMeasured: (measured ?? 0) >= required }
    }
    return undefined
  }

  #rateOf(record: PeerRecord | undefined): number | undefined {
    const rate = record?.meter.measured ?? record?.earlierRate
    return rate && rate * (record?.load.peers ?? 1)
  }

  #bestRate(zone: string | undefined, except: PeerId): number | undefined {
    const rates = [...this.peers.all()]
      .filter(([peerId]) => peerId !== except && this.#zoneOf(peerId) === zone)
      .flatMap(([, record]) => this.#rateOf(record) ?? [])
    return rates.length === 0 ? undefined : Math.max(...rates)
  }

  /** A fallback cannot be undone, so it needs a fresh probe. Only without anonymous access does an older rate suffice. */
  #registryVerdict(
    situation: Situation,
    evidence: RateEvidence,
    required: number,
    nowMs: number,
  ): Verdict | undefined {
    const { progress, timeoutMs } = situation
    const record = this.registries.registry(progress.registry)
    const repository = this.registries.repository(progress)
    const access = repository.access(nowMs)
    if (required === infinite || record.isRunning || access === 'absent') return undefined
    if (access === 'denied') return this.#unprobedVerdict(situation, evidence, required, nowMs)
    const { probe } = record
    const ageMs = nowMs - probe.atMs
    const isFaster = probe.bytesPerSecond >= required
    if (isFaster && probe.isSustained && access === 'serves' && ageMs <= timeoutMs) return 'registry'
    const bestSeen = Math.max(
      record.bytesPerSecond ?? 0,
      record.reportedRate,
      this.#bestRate(undefined, progress.peerId) ?? 0,
    )
    const isSuspicious = bestSeen >= required
    // A probe gives up early if the required rate is out of reach, so it says little about a much lower one.
    const isOutdated = required * sourcePolicy.margin ** 2 < probe.required
    const pause = isSuspicious || isOutdated ? sourcePolicy.suspiciousPause : sourcePolicy.calmPause
    const isDue = isFaster || (isSuspicious && probe.atMs < this.#pullBeganMs)
    const pauseMs = isDue ? timeoutMs / 2 : Math.max(timeoutMs / 2, pause * probe.durationMs)
    if (ageMs < pauseMs) return undefined
    const blob = repository.largest ?? { digest: progress.digest, sizeBytes: undefined }
    const budgetBytes = evidence.remainingBytes * sourcePolicy.probeShare
    const { registry } = progress
    return {
      probe: {
        registry,
        repository: progress.repository,
        ...blob,
        bytesPerSecond: required,
        budgetBytes,
        isSuspicious,
      },
    }
  }

  #unprobedVerdict(
    { progress, parent, holders }: Situation,
    evidence: RateEvidence,
    required: number,
    nowMs: number,
  ): Verdict | undefined {
    const { margin, trialAfterMs, minTrialShare, maxTrialShare, forgetMs } = sourcePolicy
    const {
      bytesPerSecond = 0,
      isMeasured,
      reportedRate,
      trialAtMs,
    } = this.registries.registry(progress.registry)
    // A leader shares the registry with other downloads. If its replacement is slow too, the registry is the cause.
    if (parent?.bottleneck === 'registry')
      return !parent.isReplacement && Math.max(bytesPerSecond, reportedRate) >= margin * required
        ? 'registry'
        : undefined
    // A parent that cannot pass on what it is downloading has a source that is faster than its own link.
    const isOutrun =
      parent?.bottleneck === 'link' && this.#zoneOf(progress.peerId) === undefined && holders().length === 0
    // A peer that has lost most of its own rate is faulty, which justifies a bet on a registry of unknown rate.
    const bet = isMeasured ? 0 : this.peers.of(progress.peerId).peakRate / margin
    const known = Math.max(bytesPerSecond, bet, Math.min(this.#peakRate, isOutrun ? infinite : reportedRate))
    // Unlike a probe, an old rate does not reflect that other transfers are using this node's link.
    if (known >= Math.max(required, margin * (this.#total.rate(evidence.minWindowMs) ?? infinite)))
      return 'registry'
    const rate = evidence.meter.rate(evidence.minWindowMs) ?? infinite
    const isLong =
      evidence.meter.rate(trialAfterMs) !== undefined || evidence.remainingBytes * 1000 > rate * trialAfterMs
    const share = (this.#running.peek(progress.digest)?.remainingBytes ?? 0) / evidence.remainingBytes
    const isUnknown =
      !isMeasured && bytesPerSecond < rate && nowMs - trialAtMs > forgetMs && parent === undefined
    // If another peer is about as slow, this node's own link is the bottleneck.
    const isOutlier = (this.#bestRate(this.#zoneOf(progress.peerId), progress.peerId) ?? infinite) >= required
    return isUnknown && isOutlier && isLong && share >= minTrialShare && share <= maxTrialShare
      ? 'trial'
      : undefined
  }
}

type Verdict =
  | 'registry'
  | 'trial'
  | { readonly probe: RegistryProbe }
  | { readonly to: PeerId; readonly isMeasured: boolean }
