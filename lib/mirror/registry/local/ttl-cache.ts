import { LRUCache } from 'lru-cache'

/**
 * An LRU cache whose entries expire after `ttlMs`, and are released within twice that time. One timer serves all entries,
 * because a timer for each would wake the thread once more for every request.
 */
export class TtlCache<K extends {}, V extends {}> extends LRUCache<K, V> {
  #sweep: NodeJS.Timeout | undefined

  constructor(
    ttlMs: number,
    options: LRUCache.OptionsMaxLimit<K, V, unknown> | LRUCache.OptionsSizeLimit<K, V, unknown>,
  ) {
    // Any other resolution arms a timer whenever the cache reads the clock.
    super({ ...options, ttl: ttlMs, ttlResolution: 0 })
  }

  override set(key: K, value: V): this {
    super.set(key, value)
    this.#sweepLater()
    return this
  }

  #sweepLater(): void {
    this.#sweep ??= setTimeout(() => {
      this.#sweep = undefined
      this.purgeStale()
      if (this.size > 0) this.#sweepLater()
    }, this.ttl + 1).unref()
  }
}
