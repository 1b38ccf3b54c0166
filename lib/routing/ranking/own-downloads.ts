import { LRUCache } from 'lru-cache'
import type { Digest } from '../../core/digest.ts'
import { type BlobName, downloadSlots, ingestStepBytes } from '../../core/lookup.ts'
import type { PeerId } from '../../core/peer-id.ts'
import { Meter } from './meter.ts'
import { sourcePolicy } from './policy.ts'
import type { RateSample } from './zone-rates.ts'

const maxEntries = 1024

/** A stretch of time in which containerd downloads from one registry without a pause. */
export interface DownloadPeriod {
  startedMs: number
  activeMs: number
  bytes: number
  count: number
  readonly open: Set<Download>
  readonly trial?: TrialTerms | undefined
}

interface TrialTerms {
  /** The slow source, and the rate from which the registry is the better one. */
  readonly against: PeerId
  readonly requiredRate: number
  /** The part of a download's time in which no data may flow. */
  readonly overheadMs: number
}

interface Download extends BlobName {
  readonly period: DownloadPeriod
  offset: number
  sizeBytes: number | undefined
}

export type OwnSample = Omit<RateSample, 'node'> & { readonly registry: string }

export function beginPeriod(nowMs: number, trial?: TrialTerms): DownloadPeriod {
  return { startedMs: nowMs, activeMs: nowMs, bytes: 0, count: 0, open: new Set(), trial }
}

/**
 * Measures containerd's downloads from registries, from the mirror's 404 until the blob is stored. They use the pull's
 * host, proxy and credentials, none of which Starling needs to know.
 */
export class OwnDownloads {
  readonly #downloads = new LRUCache<Digest, Download>({ max: maxEntries })
  readonly #periods = new LRUCache<string, DownloadPeriod>({ max: maxEntries })
  /** The visible progress of each repository's current downloads. */
  readonly #meters = new LRUCache<string, Meter>({ max: maxEntries })
  #pullBeganMs = Number.NEGATIVE_INFINITY

  beginPull(nowMs: number): void {
    this.#pullBeganMs = nowMs
  }

  /** Containerd was sent to the registry. @param trial the period of a trial, which is measured on its own */
  started(
    blob: BlobName,
    { offset = 0, sizeBytes }: { offset?: number | undefined; sizeBytes?: number | undefined },
    nowMs: number,
    trial?: DownloadPeriod,
  ): void {
    this.abandoned(blob.digest)
    const last = this.#periods.get(blob.registry)
    // A cancelled download is not reported, so a new pull ends a period that has stopped advancing.
    const isRunning =
      last !== undefined && last.open.size > 0 && this.#pullBeganMs - last.activeMs < sourcePolicy.measuredMs
    const period = trial ?? (isRunning ? last : beginPeriod(nowMs))
    if (trial === undefined) this.#periods.set(blob.registry, period)
    if (trial === undefined && this.#openOf(blob).length === 0)
      this.#meters.set(nameOf(blob), startMeter(nowMs))
    const download = { ...blob, period, offset, sizeBytes }
    period.activeMs = nowMs
    period.count++
    period.open.add(download)
    this.#downloads.set(blob.digest, download)
  }

  has(digest: Digest): boolean {
    return this.#downloads.has(digest)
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
    if (period.trial === undefined) this.#meterOf(download, bytes, nowMs)
    const isTelling = period.trial !== undefined || period.bytes >= sourcePolicy.burstBytes
    return { bytes, registry, sample: isTelling ? { registry, ...sampleOf(period) } : undefined }
  }

  /** An upper bound of the rate at which a repository's blobs have arrived lately. Undefined if they have just started. */
  maxRate(name: Omit<BlobName, 'digest'>, nowMs: number): number | undefined {
    const open = this.#openOf(name)
    return open.length === 0 ? undefined : this.#meterOf(name, 0, nowMs)?.maxRate(unseenBytes(open))
  }

  #meterOf(name: Omit<BlobName, 'digest'>, bytes: number, nowMs: number): Meter | undefined {
    const meter = this.#meters.get(nameOf(name))
    meter?.add(bytes, nowMs - meter.updatedMs, nowMs)
    return meter
  }

  #openOf({ registry, repository }: Omit<BlobName, 'digest'>): Download[] {
    return [...(this.#periods.peek(registry)?.open ?? [])].filter((one) => one.repository === repository)
  }
}

function sampleOf({
  startedMs,
  activeMs,
  bytes,
  count,
  open,
  trial,
}: DownloadPeriod): Omit<RateSample, 'node'> {
  const durationMs = Math.max(1, activeMs - startedMs)
  const unseen = unseenBytes([...open])
  const eachMs = (durationMs * Math.min(count, downloadSlots)) / count
  const isLong = eachMs >= Math.max(sourcePolicy.measuredMs, sourcePolicy.margin * (trial?.overheadMs ?? 0))
  // A trial also has its result if the registry would be too slow without any overhead.
  const isTooSlow =
    trial !== undefined && (bytes + unseen) * 1000 < trial.requiredRate * (durationMs - trial.overheadMs)
  const isMeasured = (isLong && bytes >= unseen) || isTooSlow
  return {
    bytesPerSecond: (bytes * 1000) / durationMs,
    isMeasured,
    endMs: activeMs,
    durationMs,
    against: trial?.against,
  }
}

/** The most data that containerd may have received for these downloads without writing it. */
function unseenBytes(downloads: readonly Download[]): number {
  return downloads
    .map(({ sizeBytes = Number.POSITIVE_INFINITY, offset }) => Math.min(ingestStepBytes, sizeBytes - offset))
    .sort((a, b) => b - a)
    .slice(0, downloadSlots)
    .reduce((sum, bytes) => sum + bytes, 0)
}

function startMeter(nowMs: number): Meter {
  const meter = new Meter()
  meter.add(0, 0, nowMs)
  return meter
}

const nameOf = ({ registry, repository }: Omit<BlobName, 'digest'>) => `${registry}/${repository}`
