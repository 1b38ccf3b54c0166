import { LRUCache } from 'lru-cache'
import type { Digest } from '../../core/digest.ts'
import {
  type BlobName,
  ingestStepBytes,
  progressIntervalMs,
  type RegistryMeasurement,
  type RegistryProbe,
  type TransferProgress,
  type TransferReport,
} from '../../core/lookup.ts'
import type { PeerId } from '../../core/peer-id.ts'
import { breakEvenRate, type RateEvidence } from './break-even.ts'
import { fasterHolder } from './faster-holder.ts'
import { Meter } from './meter.ts'
import { type PeerRecord, PeerRecords } from './peer-records.ts'
import { sourcePolicy } from './policy.ts'
import { RegistryRecords } from './registry-records.ts'
import { type RegistryVerdict, registryVerdict } from './registry-verdict.ts'
import type { Knowledge, Situation } from './situation.ts'

/** `ask-load`: the peer's load is needed first. `probe`: the registry's rate is. `leave` concerns only this blob. */
export type Decision =
  | { readonly action: 'stay' | 'ask-load' | 'leave' }
  | { readonly action: 'switch'; readonly to: PeerId }
  | { readonly action: 'probe'; readonly probe: RegistryProbe }

type Verdict = RegistryVerdict | NonNullable<ReturnType<typeof fasterHolder>>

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
    const { load, meter, sharers } = this.peers.of(peerId)
    const rate = meter.rate(sourcePolicy.measuredMs) ?? infinite
    return rate * sourcePolicy.limitTolerance >= load.limitBytesPerSecond ? undefined : rate * sharers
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
    const isLeader = evidence.unseenBytes > 0 && parent?.bottleneck === 'registry'
    const judged = {
      ...evidence,
      minWindowMs: Math.max(
        isLeader && parent.isQueued ? sourcePolicy.queuedMs : 0,
        factor * evidence.minWindowMs,
      ),
      ...(isLeader && { maxWindowMs: parent.activeMs }),
    }
    const far = breakEvenRate(judged, factor * sourcePolicy.farCostMs)
    // A leader that replaces a holder gets time to start before its followers try that holder.
    const isStarting = isLeader && parent.isReplacement && parent.activeMs < timeoutMs
    const own = isStarting ? infinite : breakEvenRate(evidence, sourcePolicy.nearCostMs)
    // The parent's source limits this transfer, however fast the others are.
    const near =
      parent?.bottleneck === 'source' && own < infinite ? Math.min(own, parent.bytesPerSecond) : own
    const known: Knowledge = {
      ...{ peers: this.peers, registries: this.registries, zoneOf: this.#zoneOf, nowMs },
      ...{ total: this.#total, peakRate: this.#peakRate, pullBeganMs: this.#pullBeganMs },
    }
    const verdict =
      fasterHolder(situation, near, far, known) ?? registryVerdict(situation, judged, far, known)
    // Other nodes may have joined or left the rollout since the response began.
    const isExcused = record.sharers > 1 && far < infinite && nowMs - record.loadAtMs > 2 * timeoutMs
    const isLoadOld = verdict === undefined ? isExcused : nowMs - record.loadAtMs > timeoutMs / 2
    if (evidence.unseenBytes === 0 && isLoadOld) {
      const askedAgoMs = nowMs - record.loadAskedMs
      if (askedAgoMs < timeoutMs / 2) return stay
      if (askedAgoMs > 2 * timeoutMs) {
        record.loadAskedMs = nowMs
        return { action: 'ask-load' }
      }
    }
    return verdict === undefined ? stay : this.#apply(verdict, situation, record, nowMs)
  }

  /** Records the result of a probe that `decide` or `checkAccess` requested. @param jitter from 0 to 1 */
  probed(probe: RegistryProbe, result: RegistryMeasurement, jitter: number, nowMs: number): void {
    const record = this.registries.registry(probe.registry)
    record.isRunning = false
    this.registries.repository(probe).probed(result.access, nowMs)
    if (result.access === 'serves' && probe.bytesPerSecond > 0)
      record.probe = { ...result, required: probe.bytesPerSecond, jitter, atMs: nowMs }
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
    if (verdict === 'trial' || verdict === 'blob') return { action: 'leave' }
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
      registry.probedFor = progress.peerId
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
    { progress, parent, timeoutMs, distanceMs }: Situation,
    record: PeerRecord,
    nowMs: number,
  ): RateEvidence | undefined {
    if (parent?.bottleneck === 'elsewhere') return undefined
    const running = [...this.#running.values()].filter(({ atMs }) => nowMs - atMs <= 1.5 * progressIntervalMs)
    const remainingBytes = running.reduce((sum, one) => sum + one.remainingBytes, 0)
    const minWindowMs = timeoutMs + sourcePolicy.slowStartRoundTrips * distanceMs
    const common = { meter: this.#total, remainingBytes, minWindowMs }
    // A leader's steps alternate with pauses, in which its link is no faster.
    const isLeaderPause = parent?.bottleneck === 'registry' && nowMs - record.meter.updatedMs < timeoutMs
    const rate = this.uploadRate(progress.peerId) === undefined ? undefined : record.meter.rate(timeoutMs)
    if (parent === undefined || parent.bottleneck === 'link' || (isLeaderPause && rate !== undefined)) {
      const { meter, sharers } = record
      return rate === undefined
        ? undefined
        : { ...common, meter, minBytesPerSecond: rate, unseenBytes: 0, sharers }
    }
    const largestBytes = this.registries.repository(progress).largest?.sizeBytes ?? ingestStepBytes
    const unseenBytes = Math.min(ingestStepBytes, largestBytes)
    const unseen = { ...common, unseenBytes, sharers: 1 }
    if (parent.bottleneck === 'source') return { ...unseen, minBytesPerSecond: parent.bytesPerSecond }
    if (parent.isQueued) return { ...unseen, minBytesPerSecond: 0 }
    return { ...unseen, minBytesPerSecond: (unseenBytes * 1000) / Math.max(timeoutMs, parent.quietMs) }
  }
}
