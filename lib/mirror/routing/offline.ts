import { LRUCache } from 'lru-cache'
import { probeValidMs, type UpstreamReach } from '../../adapters/upstream/upstream-reach.ts'
import type { Clock } from '../../base/core/ports.ts'

/**
 * Returns a function that reports whether this node's link went down and no probe has reached a registry since, for example
 * through a second interface.
 * @param linkDownSinceMs returns when the link went down, or undefined once it is usable again
 */
export function watchOffline(
  upstream: Pick<UpstreamReach, 'responds'>,
  clock: Clock,
  linkDownSinceMs: () => number | undefined,
): (registry: string) => boolean {
  const reachedDuringOutage = new LRUCache<string, number>({ max: 1024 })
  return (registry) => {
    const sinceMs = linkDownSinceMs()
    if (sinceMs === undefined || reachedDuringOutage.get(registry) === sinceMs) return false
    // An earlier probe could return a cached result from before the outage.
    if (clock.monotonicMs() - sinceMs < probeValidMs) return true
    void upstream.responds(registry).then((responds) => {
      if (responds === true) reachedDuringOutage.set(registry, sinceMs)
    })
    return true
  }
}
