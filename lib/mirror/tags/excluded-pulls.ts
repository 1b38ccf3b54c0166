import { LRUCache } from 'lru-cache'
import type { Clock } from '../../base/core/ports.ts'
import type { OfferFilter } from '../../base/core/reference.ts'

/** The size and lifetime of the cache of recent pulls. The requests of one pull are never further apart. */
const pullMemory = { max: 1024, ttl: 600_000 }

/**
 * Tracks the repositories from which the local client is pulling an excluded image. A blob in transit belongs to no
 * image yet, so its repository decides.
 */
export class ExcludedPulls {
  readonly #filter: OfferFilter
  readonly #repositories: LRUCache<string, true>

  constructor(filter: OfferFilter, clock: Clock) {
    this.#filter = filter
    const perf = { now: () => clock.monotonicMs() }
    this.#repositories = new LRUCache({
      ...pullMemory,
      updateAgeOnGet: true,
      ttlResolution: 0,
      perf,
    })
  }

  /** Records a request for a tag. */
  asked(registry: string, repository: string, tag: string): void {
    if (this.#filter.excludes(registry, repository, tag))
      this.#repositories.set(`${registry}/${repository}`, true)
  }

  has(registry: string, repository: string): boolean {
    if (!this.#filter.excludesAny) return false
    return (
      this.#filter.excludes(registry, repository) ||
      this.#repositories.get(`${registry}/${repository}`) === true
    )
  }
}
