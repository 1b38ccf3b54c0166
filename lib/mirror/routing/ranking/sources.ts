import { LRUCache } from 'lru-cache'
import type { Digest } from '../../../base/core/digest.ts'
import {
  type AvoidCause,
  type BlobName,
  downloadSlots,
  progressIntervalMs,
  type TransferProgress,
  type TransferReport,
} from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { Meter } from './meter.ts'
import { OwnDownloads, type OwnSample } from './own-downloads.ts'
import { type PeerRecord, PeerRecords } from './peer-records.ts'
import { sourcePolicy } from './policy.ts'
import { type Pull, Pulls } from './pulls.ts'
import { RegistryRecords } from './registry-records.ts'
import { canResume, type Knowledge, type Situation } from './situation.ts'
import type { RunningRequest } from './trial.ts'
import type { PendingBlob } from './trial-blob.ts'

interface RunningTransfer extends RunningRequest {
  readonly heldBytes: number
  readonly isEnding: boolean
  readonly isAhead: boolean
  readonly isSpooled: boolean
  readonly atMs: number
}

const infinite = Number.POSITIVE_INFINITY

/** The time for which a request has kept containerd waiting. It includes the mirror's own delays, which count against no peer. */
function delayMs({ waitedMs, spent }: Pick<TransferProgress, 'waitedMs' | 'spent'>): number {
  return spent ? Math.min(spent.totalMs, waitedMs + spent.starvedMs + spent.setupMs) : waitedMs
}

/** The model of the sources: one record for each peer, registry and pull. */
export class Sources {
  readonly peers = new PeerRecords()
  readonly registries = new RegistryRecords()
  readonly pulls = new Pulls()
  readonly own = new OwnDownloads(this.pulls)
  readonly #zoneOf: (peerId: PeerId) => string | undefined
  /** The best rate of any pull, which shows that this node's own link is at least as fast. */
  #peakRate = 0
  /** The most concurrent transfers so far, up to containerd's default. It has at least this many download slots. */
  #slots = 0
  readonly #running = new LRUCache<Digest, RunningTransfer>({ max: 256 })

  /** @param zoneOf returns undefined for this node's own zone */
  constructor(zoneOf: (peerId: PeerId) => string | undefined) {
    this.#zoneOf = zoneOf
  }

  /** Counts data for containerd, from any source. */
  received(bytes: number, waitedMs: number, nowMs: number): void {
    for (const pull of this.pulls.active(nowMs)) {
      pull.received(bytes, waitedMs, nowMs)
      this.#peakRate = Math.max(this.#peakRate, pull.total.measured ?? 0)
    }
  }

  finished(report: TransferReport, timeoutMs: number, nowMs: number): void {
    const { peerId, rest } = report
    if (rest !== undefined) {
      this.#count({ peerId, ...rest }, !rest.isParent, nowMs)
      this.#running.delete(rest.digest)
      this.registries.served(rest.digest, report.outcome)
      for (const pull of report.outcome === 'complete' ? this.pulls.active(nowMs) : []) {
        if (!rest.isPartial) pull.served(rest.digest, nowMs)
        // A stripe may end before its first progress report.
        else if (pull.activeBlobs.has(rest.digest)) pull.touch(rest.digest, nowMs)
      }
    }
    this.peers.finished(report, timeoutMs, nowMs)
  }

  /** Records the length of a blob that containerd downloads from a registry. Returns the rate that this shows. */
  grew(digest: Digest, offset: number, sizeBytes: number | undefined, nowMs: number): OwnSample | undefined {
    const { bytes = 0, registry = '', sample } = this.own.grew(digest, offset, sizeBytes, nowMs) ?? {}
    if (offset === sizeBytes) for (const pull of this.pulls.active(nowMs)) pull.unlist(digest)
    if (bytes === 0) return undefined
    this.registries.deliveredAtMs.set(registry, nowMs)
    // A trial is compared with the other transfers, so it must not count among them.
    if (sample?.against === undefined) this.received(bytes, progressIntervalMs, nowMs)
    return sample
  }

  /** The transfers that hold one of containerd's download slots, those that lose the least by ending first. */
  running(nowMs: number): RunningTransfer[] {
    return this.#transfers(nowMs)
      .filter(({ isAhead }) => !isAhead)
      .sort(
        (a, b) =>
          Number(b.isSpooled) - Number(a.isSpooled) ||
          a.heldBytes - b.heldBytes ||
          Number(a.hasSentData) - Number(b.hasSentData) ||
          (a.digest < b.digest ? -1 : 1),
      )
  }

  /** A blob is back in containerd's queue, so it holds no slot, and a spool can continue it immediately. */
  requeued(blob: BlobName): void {
    const transfer = this.#running.peek(blob.digest)
    if (transfer !== undefined) this.#running.set(blob.digest, { ...transfer, isAhead: true })
    this.pulls.of(blob).activeBlobs.delete(blob.digest)
  }

  #transfers(nowMs: number): RunningTransfer[] {
    return [...this.#running.values()].filter(({ atMs }) => nowMs - atMs <= 1.5 * progressIntervalMs)
  }

  /** Whether a download from the registry holds one of the pull's slots: it is not queued, because transfers leave one free. */
  isDownloading(pull: Pull, nowMs: number): boolean {
    if (!this.own.isWaitingFor(pull)) return false
    // A short transfer spends much of its time in a slot before its first progress report.
    const requests = [...this.peers.all()].reduce((sum, [, { running }]) => sum + running, 0)
    const unreported = Math.max(0, requests - this.#transfers(nowMs).length)
    return this.running(nowMs).length + unreported < this.#slots
  }

  /** See `SourceModel.feedRate`. */
  feedRate(blob: BlobName): number | undefined {
    const { total } = this.pulls.of(blob)
    return total.rate(2 * sourcePolicy.measuredMs) ?? total.measured
  }

  /** The running transfers and the recently listed blobs, except those that come from a registry or have arrived. */
  pending(pull: Pull, nowMs: number): PendingBlob[] {
    const running = this.#transfers(nowMs)
    const isQueued = ({ digest }: PendingBlob) =>
      !this.own.has(digest) && !running.some((one) => one.digest === digest)
    return [...running, ...(pull.recentlyListed(nowMs) ?? []).filter(isQueued)]
  }

  knowledge(pull: Pull, nowMs: number): Knowledge {
    const remainingBytes = this.pending(pull, nowMs).reduce((sum, one) => sum + one.remainingBytes, 0)
    return { peers: this.peers, zoneOf: this.#zoneOf, peakRate: this.#peakRate, remainingBytes }
  }

  /** Penalizes a peer because another source has proved faster. */
  avoid(peerId: PeerId, cause: AvoidCause, nowMs: number): void {
    this.peers.of(peerId).penalty.impose(cause, nowMs)
    if (cause !== 'slower-than-registry') return
    // The next source is not blamed for this one.
    for (const pull of this.pulls.active(nowMs)) pull.total = new Meter()
  }

  /** Records a transfer's progress. It must precede the rules. */
  progressed({ progress, pull, parent, timeoutMs }: Situation, nowMs: number): void {
    pull.touch(progress.digest, nowMs)
    const { digest, offset, startOffset, gapBytes = 0, isAhead = false, isSpooled = false } = progress
    const { sizeBytes = parent?.sizeBytes } = progress
    const hasData = parent === undefined || parent.bottleneck === 'link'
    const record = this.#count(progress, hasData, nowMs)
    pull.load.reported(progress.waitedMs)
    if (parent?.root !== undefined && progress.bytes > 0) pull.relayedAtMs.set(parent.root, nowMs)
    const hasSentData = !isAhead && canResume(progress)
    // A small blob is held back until it is verified, so its data is lost if the response ends.
    const heldBytes = hasSentData ? gapBytes : offset - startOffset
    const remainingBytes = sizeBytes === undefined ? 0 : sizeBytes - offset
    this.#running.set(digest, {
      digest,
      remainingBytes,
      heldBytes,
      hasSentData,
      isEnding: hasData && remainingBytes * delayMs(progress) < progress.bytes * progressIntervalMs,
      isAhead,
      isSpooled,
      atMs: nowMs,
    })
    const usedSlots = Math.min(downloadSlots, this.running(nowMs).length)
    this.#slots = Math.max(this.#slots, usedSlots)
    if (pull.hasQueue && usedSlots === downloadSlots) this.own.slotsTaken(nowMs)
    if (parent === undefined && progress.bytes > 0)
      this.registries.repository(progress).lastHolder = progress.peerId
    // A holder's request times out by itself, but a parent may be waiting for data.
    const starvedMs = Math.min(parent?.starvedMs ?? 0, nowMs - record.receivedAtMs)
    if (starvedMs >= timeoutMs && record.load.limitBytesPerSecond === infinite)
      record.penalty.impose('unresponsive', nowMs)
  }

  #count(
    progress: Pick<TransferProgress, 'peerId' | 'bytes' | 'waitedMs' | 'spent' | 'load'>,
    hasData: boolean,
    nowMs: number,
  ): PeerRecord {
    const { peerId, bytes, waitedMs, spent, load } = progress
    const record = this.peers.of(peerId)
    this.received(bytes, delayMs(progress), nowMs)
    if (spent !== undefined) for (const pull of this.pulls.active(nowMs)) pull.load.spent(spent, bytes, nowMs)
    if (hasData) {
      record.meter.add(bytes, waitedMs, nowMs)
      record.bodyRate.add(bytes, waitedMs - (spent?.latencyMs ?? 0), nowMs)
    }
    if (load !== undefined) Object.assign(record, { load, loadAtMs: nowMs })
    if (bytes > 0) {
      record.receivedAtMs = nowMs
      this.peers.responded(record)
    }
    return record
  }
}
