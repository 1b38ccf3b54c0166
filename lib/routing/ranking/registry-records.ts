import { LRUCache } from 'lru-cache'
import type { Digest } from '../../core/digest.ts'
import type { BlobName, RegistryMeasurement } from '../../core/lookup.ts'
import type { PeerId } from '../../core/peer-id.ts'
import { Penalty } from './penalty.ts'
import { sourcePolicy } from './policy.ts'

const never = Number.NEGATIVE_INFINITY
const maxEntries = 1024
/** A download that is still unfinished after this long has probably been abandoned. */
const maxDownloadMs = 1_800_000
/** A request that is repeated after at least this long belongs to a retry of the pull. */
const retryGapMs = 1000

/** Everything that this node knows about one registry as a source. */
export class RegistryRecord {
  /** The bandwidth that containerd's own downloads have shown, and the end of the last one. */
  bytesPerSecond: number | undefined
  /** False while only short downloads have shown it, so that the registry may be much faster. */
  isMeasured = false
  deliveredAtMs = never
  /** The best rate that leaders in this zone have reported. */
  reportedRate = 0
  /** The last probe. `isRunning` prevents concurrent ones. */
  probe = { bytesPerSecond: 0, isSustained: false, durationMs: 0, required: 0, jitter: 0, atMs: never }
  isRunning = false
  /** The peer that it was compared with. */
  probedFor: PeerId | undefined
  trialAtMs = never
}

/** A registry can serve one repository, and lack or refuse another. */
export class RepositoryRecord {
  #access: RegistryMeasurement['access'] | undefined
  #accessAtMs = never
  /** Imposed when containerd returns for a blob that it was sent to the registry for. */
  readonly penalty = new Penalty()
  /** The largest blob of the current pull, which a probe reads. */
  largest: { readonly digest: Digest; readonly sizeBytes: number } | undefined
  #seenAtMs = never

  /** Undefined if no recent probe has shown it. */
  access(nowMs: number): RegistryMeasurement['access'] | undefined {
    const validMs = this.#access === 'denied' ? sourcePolicy.forgetMs : sourcePolicy.accessMs
    const access = nowMs - this.#accessAtMs < validMs ? this.#access : undefined
    return access !== 'serves' && this.penalty.cause(nowMs) !== undefined ? 'absent' : access
  }

  probed(access: RegistryMeasurement['access'], nowMs: number): void {
    this.#access = access
    this.#accessAtMs = nowMs
  }

  saw(digest: Digest, sizeBytes: number, nowMs: number): void {
    const isNewPull = nowMs - this.#seenAtMs > sourcePolicy.accessMs
    if (isNewPull || sizeBytes > (this.largest?.sizeBytes ?? 0)) this.largest = { digest, sizeBytes }
    this.#seenAtMs = nowMs
  }
}

interface Download {
  readonly registry: string
  startedMs: number
  /** Whether containerd was sent to the registry, and whether that happened although peers have the blob. */
  source: 'peers' | 'registry' | 'diverted'
  /** The part of the blob that peers have supplied. */
  peerBytes: number
  /** Bytes of the downloads that started after this one and have finished. They shared its bandwidth. */
  concurrentBytes: number
}

/** The records of registries and repositories. They learn from containerd: from the mirror's 404 until the blob is stored. */
export class RegistryRecords {
  readonly #registries = new LRUCache<string, RegistryRecord>({ max: maxEntries })
  readonly #repositories = new LRUCache<string, RepositoryRecord>({ max: maxEntries })
  readonly #downloads = new LRUCache<Digest, Download>({ max: maxEntries })

  registry(name: string): RegistryRecord {
    const record = this.#registries.get(name) ?? new RegistryRecord()
    this.#registries.set(name, record)
    return record
  }

  repository({ registry, repository }: Omit<BlobName, 'digest'>): RepositoryRecord {
    const record = this.#repositories.get(`${registry}/${repository}`) ?? new RepositoryRecord()
    this.#repositories.set(`${registry}/${repository}`, record)
    return record
  }

  /** Containerd requests a blob. If it was diverted earlier, the registry has failed or the pull was cancelled. */
  requested(blob: BlobName, nowMs: number): void {
    const download = this.#downloads.peek(blob.digest)
    const ageMs = nowMs - (download?.startedMs ?? nowMs)
    if (download?.source === 'diverted' && ageMs >= retryGapMs && ageMs < sourcePolicy.forgetMs)
      this.repository(blob).penalty.impose('unresponsive', nowMs)
  }

  routed({ registry, digest }: BlobName, source: Download['source'], nowMs: number): void {
    const peerBytes = this.#downloads.peek(digest)?.peerBytes ?? 0
    this.#downloads.set(digest, { registry, source, startedMs: nowMs, peerBytes, concurrentBytes: 0 })
  }

  /** A peer has supplied a part of the blob. */
  supplied(digest: Digest, bytes: number): void {
    const download = this.#downloads.peek(digest)
    if (download !== undefined)
      Object.assign(download, { peerBytes: download.peerBytes + bytes, source: 'peers' })
  }

  /** A peer has not responded. Unless another one supplies data, the blob will come from the registry. */
  unserved(digest: Digest, nowMs: number): void {
    const download = this.#downloads.peek(digest)
    if (download?.source === 'peers') Object.assign(download, { source: 'registry', startedMs: nowMs })
  }

  stored(digest: Digest, blobBytes: number, nowMs: number): void {
    const download = this.#downloads.peek(digest)
    this.#downloads.delete(digest)
    if (download === undefined || download.source === 'peers') return
    const { registry, startedMs, peerBytes, concurrentBytes } = download
    const sizeBytes = blobBytes - peerBytes
    const record = this.registry(registry)
    const durationMs = Math.max(1, nowMs - startedMs)
    record.deliveredAtMs = nowMs
    if (sizeBytes <= 0 || durationMs > maxDownloadMs) return
    for (const other of this.#downloads.values())
      if (other.registry === registry && other.startedMs <= startedMs) other.concurrentBytes += sizeBytes
    const rate = ((sizeBytes + concurrentBytes) * 1000) / durationMs
    // A short download shows only a lower bound. A long one also shows that the registry has become slower.
    const isConclusive = durationMs >= sourcePolicy.farCostMs && sizeBytes >= sourcePolicy.recoveryBytes
    record.isMeasured ||= isConclusive
    record.bytesPerSecond = isConclusive ? rate : Math.max(rate, record.bytesPerSecond ?? 0)
  }
}
