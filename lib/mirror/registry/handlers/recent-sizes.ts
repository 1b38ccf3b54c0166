import { LRUCache } from 'lru-cache'
import type { Digest } from '../../../base/core/digest.ts'

const maxSizes = 4096
/** A blob can be deleted within this time, just as it can between a HEAD and a GET. */
const maxAgeMs = 5000

/**
 * Briefly caches unverified blob sizes, which saves a file open or a peer request. Only HEAD uses them, and only after
 * a successful lookup.
 */
export class RecentSizes {
  readonly #sizes: LRUCache<Digest, number>

  constructor(now: () => number) {
    this.#sizes = new LRUCache({ max: maxSizes, ttl: maxAgeMs, ttlResolution: 0, perf: { now } })
  }

  get(digest: Digest): number | undefined {
    return this.#sizes.get(digest)
  }

  put(digest: Digest, sizeBytes: number): void {
    this.#sizes.set(digest, sizeBytes)
  }

  /** Drops the size of a missing or corrupt blob. */
  forget(digest: Digest): void {
    this.#sizes.delete(digest)
  }
}
