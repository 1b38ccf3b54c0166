import { setTimeout as delay } from 'node:timers/promises'
import { LRUCache } from 'lru-cache'
import { type ChunkMap, isMappable, verifiesRanges } from '../../../base/core/chunk-map.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { Clock, Metrics } from '../../../base/core/ports.ts'
import { upTo } from '../../../base/system/within.ts'
import { largeBuffer } from '../buffer-pool.ts'
import type { LocalBlob, LocalStore } from '../local/local-store.ts'
import {
  arrivalStamp,
  blockSizeBytes,
  blocksIn,
  type LocalMap,
  LocalMapBuilder,
  type Proof,
} from './local-map.ts'
import type { MapFolder } from './map-folder.ts'
import type { MapRequest } from './map-requests.ts'

/** A blob up to this size is hashed before it is first served. Its age proves nothing: damage can preserve any timestamp. */
export const maxHashedFirstSizeBytes = 2 ** 30
/** Requests wait at most this long after hashing starts. Peers give up on a busy holder after 10 s. */
const hashBudgetMs = 6000
/** After this wait, a peer gets a response that makes it retry, because it treats a second without data as a stall. */
const peerWaitMs = 750
/** A chunk map is computed on request for blobs up to this size. */
const maxMappedSizeBytes = 64 * 2 ** 20
/** The rate of background hashing, in bytes per second. */
const backgroundBytesPerSecond = 128 * 2 ** 20
/** Each read wakes two threads, so reads span several blocks. */
const hashReadBytes = 4 * blockSizeBytes
const maxCachedBytes = 4 * 2 ** 20

/** How one response is verified. */
export type BlobGuard =
  | { readonly kind: 'map'; readonly local: LocalMap }
  /** The blob is hashed while it is sent, and its tail is withheld until the digest matches. */
  | { readonly kind: 'summing'; readonly builder: LocalMapBuilder }
  /** A range of a blob that has no checksums yet, which cannot be verified. */
  | { readonly kind: 'none' }
  /** The blob is still being hashed and must not be served yet. */
  | { readonly kind: 'verifying' }
  | { readonly kind: 'damaged' }
  | { readonly kind: 'unreadable' }

type HashResult = LocalMap | 'damaged' | 'unreadable'

interface Hashing {
  readonly startedMs: number
  readonly result: Promise<HashResult>
}

export interface GuardRequest {
  /** The response covers the entire blob. */
  readonly isWhole: boolean
  /** The client is a node, which honours `Retry-After`. */
  readonly canRetry: boolean
  /** The size in the blob's descriptor, if a manifest has supplied one. */
  readonly expectedSizeBytes: number | undefined
}

export interface LocalIntegrityOptions {
  readonly store: LocalStore
  readonly folder: MapFolder
  readonly clock: Clock
  readonly metrics: Metrics
  /** Called whenever a blob is found not to match its digest. */
  readonly onDamaged: (digest: Digest) => void
  /** Called when `inspect` finds a blob intact. */
  readonly onVerified: (digest: Digest) => void
}

/** Verifies local blobs against block checksums. They come from the blob's arrival, or else from a digest check before the first read. */
export class LocalIntegrity {
  readonly #options: LocalIntegrityOptions
  readonly #maps = new LRUCache<Digest, LocalMap>({
    maxSize: maxCachedBytes,
    sizeCalculation: ({ map, blocks }) => 2 * (map?.prefixes.length ?? 0) + blocks.byteLength + 256,
  })
  readonly #making = new Map<string, Hashing>()
  readonly #toInspect = new Set<Digest>()

  constructor(options: LocalIntegrityOptions) {
    this.#options = options
  }

  /** Chooses how to verify a response, hashing the blob first if necessary. Never rejects. */
  async guard(digest: Digest, blob: LocalBlob, request: GuardRequest): Promise<BlobGuard> {
    const known = await this.#find(digest, blob)
    if (known !== undefined) {
      this.count('map')
      return { kind: 'map', local: known }
    }
    const result = await this.#hashFirst(digest, blob, request)
    if (result !== undefined) return result
    this.count(request.isWhole ? 'held-tail' : 'unchecked')
    if (request.isWhole)
      return { kind: 'summing', builder: new LocalMapBuilder(digest, blob.stamp, 'digest') }
    // Ranges cannot be verified yet. Hashing at full speed finds damage before the pull is retried.
    this.#make(digest, blob, 'digest')
    return { kind: 'none' }
  }

  /** The chunk map for a peer. Undefined if the blob is damaged, or has no map and may not be hashed for this request. */
  async mapFor(
    digest: Digest,
    blob: LocalBlob,
    { needsPieces, mayHash }: MapRequest,
  ): Promise<ChunkMap | undefined> {
    const known = (await this.#find(digest, blob))?.map
    if (known !== undefined && (!needsPieces || verifiesRanges(known))) return known
    if (!mayHash || !isMappable(blob.sizeBytes) || blob.sizeBytes > maxMappedSizeBytes) return undefined
    const hashed = await this.#make(digest, blob, needsPieces ? 'map' : 'digest').result
    return typeof hashed === 'string' ? undefined : hashed.map
  }

  /** Queues a blob for throttled background verification, which calls `onDamaged` or `onVerified`. */
  inspect(digest: Digest): void {
    if (this.#toInspect.has(digest)) return
    this.#toInspect.add(digest)
    if (this.#toInspect.size === 1) void this.#inspectAll()
  }

  /** Caches and persists a blob's checksums. */
  keep(local: LocalMap): void {
    const { store, folder } = this.#options
    this.#maps.set(local.digest, local)
    // If saving fails, the checksums are computed again after a restart.
    store.run(() => folder.save(local)).catch(() => {})
  }

  damaged(digest: Digest): void {
    this.#maps.delete(digest)
    this.#options.onDamaged(digest)
  }

  /** How the bytes of a request were checked. */
  count(how: 'map' | 'whole' | 'hashed-first' | 'held-tail' | 'unchecked'): void {
    this.#options.metrics.count('starling_integrity_served_total', { check: how })
  }

  async #inspectAll(): Promise<void> {
    const { store, onVerified } = this.#options
    for (const digest of this.#toInspect) {
      const blob = await store.open(digest).catch(() => undefined)
      if (blob !== undefined) {
        const hashed = await this.#hash(digest, blob, 'digest', backgroundBytesPerSecond)
        blob.close()
        if (hashed === 'damaged') this.damaged(digest)
        else if (hashed !== 'unreadable') {
          this.keep(hashed)
          onVerified(digest)
        }
      }
      this.#toInspect.delete(digest)
    }
  }

  /**
   * The recorded checksums, provided that the file's size and mtime still match. Those from the blob's arrival describe the correct data, so
   * they also expose damage that preceded the first read.
   */
  async #find(digest: Digest, blob: LocalBlob): Promise<LocalMap | undefined> {
    const fits = (local: LocalMap | undefined): boolean =>
      local !== undefined &&
      local.blocks.length === blocksIn(blob.sizeBytes) &&
      (local.map?.sizeBytes ?? blob.sizeBytes) === blob.sizeBytes &&
      (local.stamp === blob.stamp || (local.stamp === arrivalStamp(blob.sizeBytes) && !blob.isModified))
    const cached = this.#maps.get(digest)
    if (fits(cached)) return cached
    const { store, folder } = this.#options
    const loaded = await store.run(() => folder.load(digest)).catch(() => undefined)
    if (loaded === undefined || !fits(loaded)) return undefined
    this.#maps.set(digest, loaded)
    return loaded
  }

  /** Undefined if hashing takes too long and nothing suggests damage. A suspect blob is never served unverified. */
  async #hashFirst(digest: Digest, blob: LocalBlob, request: GuardRequest): Promise<BlobGuard | undefined> {
    const { canRetry, expectedSizeBytes = blob.sizeBytes } = request
    const isSuspect = blob.isModified || expectedSizeBytes !== blob.sizeBytes
    if (!isSuspect && blob.sizeBytes > maxHashedFirstSizeBytes) return undefined
    const { startedMs, result } = this.#make(digest, blob, 'digest')
    const leftMs = hashBudgetMs - (isSuspect ? 0 : this.#options.clock.monotonicMs() - startedMs)
    if (leftMs <= 0) return undefined
    const hashed = await upTo(canRetry ? peerWaitMs : leftMs, result)
    if (hashed === undefined) return canRetry || isSuspect ? { kind: 'verifying' } : undefined
    this.count('hashed-first')
    return typeof hashed === 'string' ? { kind: hashed } : { kind: 'map', local: hashed }
  }

  /** Hashes a blob and records the result. Concurrent requests share the work, and it continues after they end. */
  #make(digest: Digest, blob: LocalBlob, proof: Proof): Hashing {
    const key = `${digest} ${blob.stamp} ${proof}`
    const running = this.#making.get(key)
    if (running !== undefined) return running
    const release = blob.retain()
    const result = this.#hash(digest, blob, proof).then((hashed) => {
      release()
      this.#making.delete(key)
      if (hashed === 'damaged') this.damaged(digest)
      else if (hashed !== 'unreadable') this.keep(hashed)
      return hashed
    })
    const hashing = { startedMs: this.#options.clock.monotonicMs(), result }
    this.#making.set(key, hashing)
    return hashing
  }

  async #hash(
    digest: Digest,
    blob: LocalBlob,
    proof: Proof,
    rate = Number.POSITIVE_INFINITY,
  ): Promise<HashResult> {
    const builder = new LocalMapBuilder(digest, blob.stamp, proof)
    const buffer = largeBuffer(Math.min(hashReadBytes, blob.sizeBytes))
    let hashed: HashResult = 'unreadable'
    let offset = 0
    try {
      while (offset < blob.sizeBytes) {
        const count = await blob.read(buffer, offset)
        if (count === 0) break
        builder.update(buffer.subarray(0, count))
        offset += count
        if (Number.isFinite(rate)) await delay((count / rate) * 1000, undefined, { ref: false })
      }
      hashed = builder.finish() ?? 'damaged'
    } catch {
      // The result stays `unreadable`.
    }
    const kind = Number.isFinite(rate) ? 'doubt' : 'urgent'
    const outcome = typeof hashed === 'string' ? hashed : 'right'
    this.#options.metrics.count('starling_integrity_hashed_total', { kind, outcome })
    this.#options.metrics.count('starling_integrity_hashed_bytes_total', { kind }, offset)
    return hashed
  }
}
