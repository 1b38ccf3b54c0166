import { LRUCache } from 'lru-cache'
import type { Digest } from '../../../base/core/digest.ts'

const maxSizes = 4096
/** A blob can be deleted within this time, just as it can between a HEAD and a GET. */
const maxAgeMs = 5000

/**
 * Briefly caches unverified blob sizes, which saves a file open or a peer request. Only HEAD uses them, and only after
 * a successful lookup.
 */
export function createRecentSizes(now: () => number): LRUCache<Digest, number> {
  return new LRUCache({ max: maxSizes, ttl: maxAgeMs, ttlResolution: 0, perf: { now } })
}
