import { LRUCache } from 'lru-cache'
import type { Digest } from '../../../base/core/digest.ts'
import { type BlobName, downloadSlots, ingestStepBytes } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { Meter } from './meter.ts'
import { sourcePolicy } from './policy.ts'
import type { Pull, Pulls } from './pulls.ts'
import type { RateSample } from './zone-rates.ts'

const maxEntries = 1024

/** A stretch of time in which containerd downloads from one registry without a pause. */
export interface DownloadPeriod {
  startedMs: number
  activeMs: number
  /** The time before its first data in which transfers from peers held all download slots. */
  queuedMs: number
  bytes: number
  count: number
  readonly open: Set<Download>
  readonly trial?: TrialTerms | undefined
}

export interface TrialTerms {
  /** The slow source, and the rate from which the registry is the better one. */
  readonly against: PeerId
  requiredRate: number
  /** See `RateSample.besideRate`. */
  besideRate: number
  /** A large blob slows a leader by itself, long after the result is known, so `besideRate` does not count for it. */
  readonly isCheap: boolean
  /** Below this rate, other nodes return to the slow source. `requiredRate` is its default and its maximum. */
  readonly keptRate?: number | undefined
  /** The part of a download's time in which no data may flow. */
  readonly overheadMs: number
}

interface Download extends BlobName {
  readonly period: DownloadPeriod
  readonly pull: Pull
  /** The visible progress of all downloads of its pull. */
  readonly meter: Meter
  offset: number
  sizeBytes: number | undefined
}

export type OwnSample = Omit<RateSample, 'node'> & { readonly registry: string }

export function beginPeriod(nowMs: number, trial?: TrialTerms): DownloadPeriod {
  return { startedMs: nowMs, activeMs: nowMs, queuedMs: 0, bytes: 0, count: 0, open: new Set(), trial }
}

/**
 * Measures containerd's downloads from registries, from the mirror's 404 until the blob is stored. They use the pull's
 * host, proxy and credentials, none of which Starling needs to know.
 */
export class OwnDownloads {
  readonly #downloads = new LRUCache<Digest, Download>({ max: maxEntries })
  readonly #periods = new LRUCache<string, DownloadPeriod>({ max: maxEntries })
  readonly #pulls: Pulls

  constructor(pulls: Pulls) {
    this.#pulls = pulls
  }

  /** Containerd was sent to the registry. @param trial the period of a trial, which is measured on its own */
  started(
    blob: BlobName,
    { offset = 0, sizeBytes }: { offset?: number | undefined; sizeBytes?: number | undefined },
    nowMs: number,
    trial?: DownloadPeriod,
  ): void {
    this.abandoned(blob.digest)
    const pull = this.#pulls.of(blob)
    const last = this.#periods.get(blob.registry)
    // A cancelled download is not reported, so a new pull ends a period that has stopped advancing.
    const isRunning =
      last !== undefined && last.open.size > 0 && pull.beganMs - last.activeMs < sourcePolicy.measuredMs
    const period = trial ?? (isRunning ? last : beginPeriod(nowMs))
    if (trial === undefined) this.#periods.set(blob.registry, period)
    const meter = period.open.values().find((one) => one.pull === pull)?.meter ?? new Meter()
    advance(meter, 0, nowMs)
    const download = { ...blob, period, pull, meter, offset, sizeBytes }
    period.activeMs = nowMs
    period.count++
    period.open.add(download)
    this.#downloads.set(blob.digest, download)
  }

  has(digest: Digest): boolean {
    return this.#downloads.has(digest)
  }

  /** Whether a pull has sent containerd to the registry for a blob that has not arrived, apart from a trial. */
  isWaitingFor(pull: Pull): boolean {
    return [...(this.#periods.get(pull.name.registry)?.open ?? [])].some((one) => one.pull === pull)
  }

  /** Transfers from peers hold all download slots, so a download that has not begun is still in containerd's queue. */
  slotsTaken(nowMs: number): void {
    for (const period of this.#periods.values())
      if (period.bytes === 0) period.queuedMs = nowMs - period.startedMs
  }

  /** The blob comes from peers after all. */
  abandoned(digest: Digest): void {
    const download = this.#downloads.peek(digest)
    download?.period.open.delete(download)
    this.#downloads.delete(digest)
  }

  /**
   * Records the length of a download's file, which is complete at `sizeBytes`.
   * @returns the new bytes, and the period's rate if it is worth knowing
   */
  grew(
    digest: Digest,
    offset: number,
    sizeBytes: number | undefined,
    nowMs: number,
  ):
    | { readonly bytes: number; readonly sample: OwnSample | undefined; readonly registry: string }
    | undefined {
    const download = this.#downloads.peek(digest)
    if (download === undefined) return undefined
    const { period, registry } = download
    const bytes = Math.max(0, offset - download.offset)
    download.offset += bytes
    download.sizeBytes = sizeBytes ?? download.sizeBytes
    if (offset === sizeBytes) this.abandoned(digest)
    if (bytes === 0) return { bytes, registry, sample: undefined }
    period.bytes += bytes
    period.activeMs = nowMs
    advance(download.meter, bytes, nowMs)
    const isSignificant = period.trial !== undefined || period.bytes >= sourcePolicy.burstBytes
    return { bytes, registry, sample: isSignificant ? { registry, ...sampleOf(period) } : undefined }
  }

  /** See `SourceModel.downloadRate`. */
  rate(digest: Digest, nowMs: number): { readonly min: number; readonly max: number } | undefined {
    const { period, meter } = this.#downloads.peek(digest) ?? {}
    if (period === undefined || meter === undefined) return undefined
    advance(meter, 0, nowMs)
    const max = meter.maxRate(unseenBytes([...period.open].filter((one) => one.meter === meter)))
    return max === undefined ? undefined : { min: averageRate(period, true), max }
  }
}

/** Whether a trial would be too slow even without its overhead, and with all the data that may be unseen. */
export function isTooSlow(
  { startedMs, bytes, open, trial }: DownloadPeriod,
  nowMs: number,
  rate = trial?.requiredRate ?? 0,
): boolean {
  const mostBytes = bytes + unseenBytes([...open])
  return trial !== undefined && missesRate(mostBytes, nowMs - startedMs - trial.overheadMs, rate)
}

const missesRate = (bytes: number, transferMs: number, rate: number) => bytes * 1000 < rate * transferMs
const isLongTrial = (durationMs: number, overheadMs: number) =>
  durationMs >= sourcePolicy.measuredMs + 2 * overheadMs

/**
 * A trial that ends during TCP's slow start counts as measured only because it has missed the rate that its own comparison
 * required. For a lower required rate, which it may have reached without its overhead, it is only a lower bound.
 */
export function reassess(
  sample: RateSample,
  requiredRate: number,
  { overheadMs, slowStartMs }: { readonly overheadMs: number; readonly slowStartMs: number },
): RateSample {
  const { against, bytesPerSecond, durationMs } = sample
  const stillHolds =
    against === undefined ||
    durationMs > slowStartMs ||
    isLongTrial(durationMs, overheadMs) ||
    missesRate((bytesPerSecond * durationMs) / 1000, durationMs - overheadMs, requiredRate)
  return stillHolds ? sample : { ...sample, isMeasured: false }
}

/**
 * A period's rate up to its last visible step, because the time since then would understate it.
 * @param isLowerBound excludes the initial burst that a traffic shaper allows
 */
function averageRate({ bytes, startedMs, activeMs }: DownloadPeriod, isLowerBound: boolean): number {
  const { burstBytes, measuredMs } = isLowerBound ? sourcePolicy : { burstBytes: 0, measuredMs: 1 }
  return (Math.max(0, bytes - burstBytes) * 1000) / Math.max(measuredMs, activeMs - startedMs)
}

function sampleOf(period: DownloadPeriod): Omit<RateSample, 'node'> {
  const { startedMs, activeMs, queuedMs, bytes, count, open, trial } = period
  const durationMs = Math.max(1, activeMs - startedMs)
  const eachMs = (durationMs * Math.min(count, downloadSlots)) / count
  const { measuredMs, farCostMs } = sourcePolicy
  // Only a trial's end is observed immediately. A period that was mostly queued shows only a lower bound.
  const isLong =
    trial === undefined
      ? eachMs >= measuredMs && durationMs >= Math.max(farCostMs, 2 * queuedMs)
      : isLongTrial(eachMs, trial.overheadMs)
  const isMeasured = (isLong && bytes >= unseenBytes([...open])) || isTooSlow(period, activeMs)
  const bytesPerSecond = averageRate(period, false)
  const result = trial && {
    against: trial.against,
    besideRate: trial.isCheap ? trial.besideRate : undefined,
    isFaster: bytesPerSecond >= trial.requiredRate,
  }
  return { bytesPerSecond, isMeasured, endMs: activeMs, durationMs, ...result }
}

/** The most data that containerd may have received for these downloads without writing it. */
function unseenBytes(downloads: readonly Download[]): number {
  return downloads
    .map(({ sizeBytes = Number.POSITIVE_INFINITY, offset }) => Math.min(ingestStepBytes, sizeBytes - offset))
    .sort((a, b) => b - a)
    .slice(0, downloadSlots)
    .reduce((sum, bytes) => sum + bytes, 0)
}

/** A download is waiting for the registry all the time. */
function advance(meter: Meter, bytes: number, nowMs: number): void {
  meter.add(bytes, Number.isFinite(meter.updatedMs) ? nowMs - meter.updatedMs : 0, nowMs)
}
