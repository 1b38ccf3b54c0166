import { LRUCache } from 'lru-cache'
import type { Digest } from '../../core/digest.ts'
import {
  type BlobName,
  downloadSlots,
  ingestStepBytes,
  progressIntervalMs,
  type TransferProgress,
  type TransferReport,
} from '../../core/lookup.ts'
import type { PeerId } from '../../core/peer-id.ts'
import { breakEvenRate, latestRate, type RateEvidence } from './break-even.ts'
import { fasterHolder, isSlowRelay, provenHolder } from './faster-holder.ts'
import { Meter } from './meter.ts'
import { OwnDownloads, type OwnSample } from './own-downloads.ts'
import { OwnLoad } from './own-load.ts'
import { type PeerRecord, PeerRecords } from './peer-records.ts'
import { sourcePolicy } from './policy.ts'
import { RegistryRecords } from './registry-records.ts'
import type { Comparison } from './registry-verdict.ts'
import type { Knowledge, Situation } from './situation.ts'
import type { RunningRequest } from './trial.ts'
import type { PendingBlob } from './trial-blob.ts'

/**
 * `ask-load`: the peer's load is needed first. `bypass`: the steward should assign another parent. `compare`: the source
 * is slow enough for the registry to matter. `avoid`: a trial has settled that.
 */
export type Decision =
  | { readonly action: 'stay' | 'ask-load' | 'bypass' }
  | { readonly action: 'switch'; readonly to: PeerId }
  | { readonly action: 'avoid'; readonly peerId: PeerId }
  | { readonly action: 'compare'; readonly comparison: Comparison }

/** `isLink`: the peer has data, so the rate is that of its link. Otherwise the peer is waiting for its own source. */
type Evidence = RateEvidence & { readonly isLink: boolean }

interface RunningTransfer extends RunningRequest {
  readonly heldBytes: number
  readonly atMs: number
}

const stay: Decision = { action: 'stay' }
const infinite = Number.POSITIVE_INFINITY

/** The model of the sources: one record for each peer and registry, and the comparison between them. */
export class Sources {
  readonly peers = new PeerRecords()
  readonly registries = new RegistryRecords()
  readonly load = new OwnLoad()
  readonly own = new OwnDownloads()
  /** The blobs that containerd was waiting for when they were last listed. */
  listed: { readonly blobs: readonly PendingBlob[]; readonly atMs: number } | undefined
  readonly #zoneOf: (peerId: PeerId) => string | undefined
  /** Everything that the current pulls receive. */
  #total = new Meter()
  /** The best rate of any pull, which shows that this node's own link is at least as fast. */
  #peakRate = 0
  /** The most concurrent transfers so far, up to containerd's default. It has at least this many download slots. */
  #slots = 0
  readonly #running = new LRUCache<Digest, RunningTransfer>({ max: 256 })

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
    // The wait of a pull that has just ended does not make this one late.
    if (this.running(nowMs).length === 0) this.#total = new Meter()
    this.own.beginPull(nowMs)
    this.load.beginPull()
    this.peers.beginPull(nowMs)
  }

  /** Containerd requests a blob. If the list lacks it, the list is older than the pull's layers. */
  requested(digest: Digest, nowMs: number): void {
    this.load.requested(nowMs)
    if (this.listed?.blobs.some((one) => one.digest === digest) === false) this.listed = undefined
  }

  finished(report: TransferReport, timeoutMs: number, nowMs: number): void {
    const { peerId, rest } = report
    if (rest !== undefined) {
      this.#count({ peerId, ...rest }, !rest.isParent, nowMs)
      this.#running.delete(rest.digest)
      this.registries.served(rest.digest, report.outcome)
      if (report.outcome === 'complete') {
        this.load.served(nowMs)
        this.#unlist(rest.digest)
      }
    }
    this.peers.finished(report, timeoutMs, nowMs)
  }

  /** Records the length of a blob that containerd downloads from a registry. Returns the rate that this shows. */
  grew(digest: Digest, offset: number, sizeBytes: number | undefined, nowMs: number): OwnSample | undefined {
    const { bytes = 0, registry = '', sample } = this.own.grew(digest, offset, sizeBytes, nowMs) ?? {}
    if (offset === sizeBytes) this.#unlist(digest)
    if (bytes === 0) return undefined
    this.registries.deliveredAtMs.set(registry, nowMs)
    // A trial is compared with the other transfers, so it must not count among them.
    if (sample?.against === undefined) this.received(bytes, progressIntervalMs, nowMs)
    return sample
  }

  /** The transfers that hold one of containerd's download slots, those that lose the least by ending first. */
  running(nowMs: number): RunningTransfer[] {
    return [...this.#running.values()]
      .filter(({ atMs }) => nowMs - atMs <= 1.5 * progressIntervalMs)
      .sort(
        (a, b) =>
          a.heldBytes - b.heldBytes ||
          Number(a.hasSentData) - Number(b.hasSentData) ||
          (a.digest < b.digest ? -1 : 1),
      )
  }

  /** Whether a download from the registry holds one of the pull's slots: it is not queued, because transfers leave one free. */
  isDownloading(image: Omit<BlobName, 'digest'>, nowMs: number): boolean {
    return this.own.isWaitingFor(image) && this.running(nowMs).length < this.#slots
  }

  /** See `SourceModel.feedRate`. */
  get feedRate(): number | undefined {
    return this.#total.rate(2 * sourcePolicy.measuredMs) ?? this.#total.measured
  }

  /** The running transfers and the recently listed blobs, except those that come from a registry or have arrived. */
  pending(nowMs: number): PendingBlob[] {
    const running = this.running(nowMs)
    const { blobs = [], atMs = nowMs } = this.listed ?? {}
    const isQueued = ({ digest }: PendingBlob) =>
      !this.own.has(digest) && !running.some((one) => one.digest === digest)
    return nowMs - atMs > 2 * sourcePolicy.queueAgeMs ? running : [...running, ...blobs.filter(isQueued)]
  }

  /** The store reports a blob later than its transfer or download ends. */
  #unlist(digest: Digest): void {
    this.listed &&= { ...this.listed, blobs: this.listed.blobs.filter((one) => one.digest !== digest) }
  }

  /** Whether this node has waited this long without receiving anything. */
  isStarved(durationMs: number): boolean {
    return this.#total.rate(durationMs) === 0
  }

  /** The registry has proved faster than this peer. */
  avoidForRegistry(peerId: PeerId, nowMs: number): void {
    this.peers.of(peerId).penalty.impose('slower-than-registry', nowMs)
    // The next source is not blamed for this one.
    this.#total = new Meter()
  }

  /** The rate at which a peer uploads to all its peers, judged by this node's share. Undefined if a limit explains it. */
  uploadRate(peerId: PeerId): number | undefined {
    const { load, meter, sharers } = this.peers.of(peerId)
    const rate = meter.rate(sourcePolicy.measuredMs) ?? infinite
    return rate * sourcePolicy.limitTolerance >= load.limitBytesPerSecond ? undefined : rate * sharers
  }

  /** Records a transfer's progress. It must precede `decide`. */
  progressed({ progress, parent, timeoutMs }: Situation, nowMs: number): void {
    const { digest, offset, startOffset, sizeBytes = parent?.sizeBytes } = progress
    const record = this.#count(progress, parent === undefined || parent.bottleneck === 'link', nowMs)
    this.load.reported(progress.waitedMs)
    const hasSentData = progress.hasResponded && offset > startOffset
    // A small blob is held back until it is verified, so its data is lost if the response ends.
    const heldBytes = hasSentData ? 0 : offset - startOffset
    const remainingBytes = sizeBytes === undefined ? 0 : sizeBytes - offset
    this.#running.set(digest, { digest, remainingBytes, heldBytes, hasSentData, atMs: nowMs })
    this.#slots = Math.max(this.#slots, Math.min(downloadSlots, this.running(nowMs).length))
    if (parent === undefined && progress.bytes > 0)
      this.registries.repository(progress).lastHolder = progress.peerId
    // A holder's request times out by itself, but a parent may be waiting for data.
    const starvedMs = Math.min(parent?.starvedMs ?? 0, nowMs - record.receivedAtMs)
    if (starvedMs >= timeoutMs && record.load.limitBytesPerSecond === infinite)
      record.penalty.impose('unresponsive', nowMs)
  }

  /** Compares a transfer's source with the alternatives, and penalizes a peer that is clearly slower. */
  decide(situation: Situation, nowMs: number): Decision {
    const { progress, parent, timeoutMs } = situation
    const record = this.peers.of(progress.peerId)
    const known: Knowledge = { peers: this.peers, zoneOf: this.#zoneOf, peakRate: this.#peakRate }
    const evidence = this.#evidence(situation, record, nowMs)
    // A parent's own link is compared with the holders below.
    const isExcusedParent =
      parent !== undefined && evidence?.isLink !== true && this.#zoneOf(progress.peerId) === undefined
    const to = isExcusedParent
      ? provenHolder(situation, this.#starvedRate(timeoutMs, nowMs), known)
      : undefined
    if (to !== undefined) return { action: 'switch', to }
    if (evidence === undefined) return stay
    // A parent that waits for its own source gets time to leave that source first.
    const factor = parent?.bottleneck === 'source' ? 3 : 1
    const judged = { ...evidence, minWindowMs: factor * evidence.minWindowMs }
    const far = breakEvenRate(judged, factor * sourcePolicy.farCostMs)
    const own = breakEvenRate(evidence, sourcePolicy.nearCostMs)
    // The parent's source limits this transfer, however fast the others are.
    const near =
      parent?.bottleneck === 'source' && own < infinite ? Math.min(own, parent.bytesPerSecond) : own
    const faster = fasterHolder(situation, near, far, known)
    const isBypassed = faster === undefined && isSlowRelay(situation, near, known)
    const comparison =
      far < infinite && progress.canFallBack ? this.#compare(situation, judged, far) : undefined
    // A relay is as slow as its root, so it needs no trial of its own.
    const proven =
      comparison && [parent?.root, progress.peerId].find((one) => one && situation.isProvenSlow(one))
    if (proven !== undefined) return { action: 'avoid', peerId: proven }
    const verdict = comparison && situation.registryVerdict(comparison)
    const isAtRisk = faster !== undefined || isBypassed || verdict !== undefined
    // Other nodes may have joined or left the rollout since the response began.
    const isExcused = record.sharers > 1 && far < infinite && nowMs - record.loadAtMs > 2 * timeoutMs
    if (evidence.isLink && (isAtRisk ? nowMs - record.loadAtMs > timeoutMs / 2 : isExcused)) {
      const askedAgoMs = nowMs - record.loadAskedMs
      if (askedAgoMs < timeoutMs / 2) return stay
      if (askedAgoMs > 2 * timeoutMs) {
        record.loadAskedMs = nowMs
        return { action: 'ask-load' }
      }
    }
    if (comparison !== undefined && verdict === 'faster') return { action: 'compare', comparison }
    if (isBypassed) {
      if (evidence.isLink) record.penalty.impose('slower-than-peer', nowMs)
      return { action: 'bypass' }
    }
    if (faster === undefined) return comparison === undefined ? stay : { action: 'compare', comparison }
    if (faster.isMeasured && (parent?.bottleneck ?? 'link') === 'link')
      record.penalty.impose('slower-than-peer', nowMs)
    return { action: 'switch', to: faster.to }
  }

  /** The break-even rate within the zone, after the parent has had one timeout to replace its own source. */
  #starvedRate(timeoutMs: number, nowMs: number): number {
    const remainingBytes = this.#remainingBytes(nowMs)
    const evidence = { meter: this.#total, remainingBytes, minWindowMs: 2 * timeoutMs, minBytesPerSecond: 0 }
    return breakEvenRate({ ...evidence, unseenBytes: 0, sharers: 1 }, sourcePolicy.nearCostMs)
  }

  #remainingBytes(nowMs: number): number {
    return this.pending(nowMs).reduce((sum, one) => sum + one.remainingBytes, 0)
  }

  #compare(
    { progress: { peerId }, parent, isOverloaded }: Situation,
    evidence: Evidence,
    breakEven: number,
  ): Comparison {
    const { margin, trialMargin } = sourcePolicy
    // A longer path has links that other nodes share without the peer knowing, and that a trial does not cross.
    const isDirect = this.#zoneOf(peerId) === undefined && parent?.bottleneck !== 'source' && !isOverloaded
    const bytesPerSecond = latestRate(evidence)
    const isReplacement = parent?.isReplacement === true
    // A node that has never received much more than now is limited by its own link in every pull.
    const ownTrialsSinceMs = this.#peakRate < margin * bytesPerSecond ? -infinite : this.own.pullBeganMs
    const uploadRate = evidence.isLink ? bytesPerSecond * evidence.sharers : 0
    // Transfers from other peers may be filling this node's link.
    const totalRate = latestRate({ ...evidence, meter: this.#total, minBytesPerSecond: 0 })
    // Another zone has its own link to the registry, and this node's own link may be slower than the leader's.
    const averageRate = this.#zoneOf(peerId) === undefined ? (parent?.averageRate ?? 0) : 0
    const registryRate = Math.round(Math.min(averageRate, bytesPerSecond))
    return {
      suspect: { peerId, bytesPerSecond, uploadRate, registryRate, isReplacement, ownTrialsSinceMs },
      requiredRate: (isDirect ? trialMargin : margin) * Math.max(breakEven, totalRate),
      waitedMs: this.#total.waitedMs,
      remainingBytes: evidence.remainingBytes,
      isDoubtful:
        isOverloaded ||
        this.load.isStarved ||
        (parent?.root !== undefined && this.#zoneOf(parent.root) === undefined),
      pullBeganMs: this.own.pullBeganMs,
      pullRate: Math.max(bytesPerSecond, totalRate),
    }
  }

  #count(
    { peerId, bytes, waitedMs, load }: Pick<TransferProgress, 'peerId' | 'bytes' | 'waitedMs' | 'load'>,
    hasData: boolean,
    nowMs: number,
  ): PeerRecord {
    const record = this.peers.of(peerId)
    this.received(bytes, waitedMs, nowMs)
    if (hasData) record.meter.add(bytes, waitedMs, nowMs)
    if (load !== undefined) Object.assign(record, { load, loadAtMs: nowMs })
    if (bytes > 0) {
      record.receivedAtMs = nowMs
      this.peers.responded(record)
    }
    return record
  }

  /** Undefined while the peer cannot be blamed for the delay. */
  #evidence(
    { progress, parent, timeoutMs, distanceMs }: Situation,
    record: PeerRecord,
    nowMs: number,
  ): Evidence | undefined {
    if (parent?.bottleneck === 'elsewhere') return undefined
    const remainingBytes = this.#remainingBytes(nowMs)
    const minWindowMs = timeoutMs + sourcePolicy.slowStartRoundTrips * distanceMs
    const common = { meter: this.#total, remainingBytes, minWindowMs }
    // A leader's steps alternate with pauses, in which its link is no faster.
    const isLeaderPause = parent?.bottleneck === 'registry' && nowMs - record.meter.updatedMs < timeoutMs
    const rate = this.uploadRate(progress.peerId) === undefined ? undefined : record.meter.rate(timeoutMs)
    if (parent === undefined || parent.bottleneck === 'link' || (isLeaderPause && rate !== undefined)) {
      const { meter, sharers } = record
      return rate === undefined
        ? undefined
        : { ...common, meter, minBytesPerSecond: rate, unseenBytes: 0, sharers, isLink: true }
    }
    const minBytesPerSecond = parent.bottleneck === 'source' ? parent.bytesPerSecond : parent.leaderRate
    const unseenBytes = Math.min(ingestStepBytes, remainingBytes)
    return { ...common, minBytesPerSecond, unseenBytes, sharers: 1, isLink: false }
  }
}
