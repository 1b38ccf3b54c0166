import { LRUCache } from 'lru-cache'

/**
 * Creates an LRU cache that allocates memory as it fills, unlike one with `max`. `set` and `get` make an entry the newest,
 * and `peek` does not.
 */
export function createLru<K extends {}, V extends {}>(
  maxEntries: number,
  onEvict?: (key: K) => void,
): LRUCache<K, V> {
  return new LRUCache({
    maxSize: maxEntries,
    sizeCalculation: () => 1,
    dispose: (_, key, reason) => reason === 'evict' && onEvict?.(key),
  })
}
