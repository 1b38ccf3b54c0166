// No node knows which links it shares with others. While any prefetch is downloading, nodes therefore announce the downloads of
// their pulls, and the prefetch waits for them.

import type { CatalogMark } from '../../../base/core/cluster.ts'
import type { ListedDownload } from '../../../base/core/content-store.ts'
import { type PrefetchCluster, prefetchMark } from './cluster.ts'

/** The most time for which a prefetch knowingly shares the network with one pull. */
const turnMs = 2000
/** Containerd shows its progress in steps of 1 MiB. Downloads without one for this long are left over from a crash. */
const staleMs = 20_000

export const downloadingMark = (registry: string): CatalogMark => ({
  value: 1,
  ...prefetchMark(registry, '000', 'downloading'),
})
/** Its value distinguishes a node's pulls. */
const pullingMark = (registry: string) => prefetchMark(registry, '000', 'pulling')

/** The registries of the prefetches that peers are downloading. */
export const downloadingRegistries = (cluster: PrefetchCluster) =>
  cluster.registries().filter((registry) => cluster.marked(downloadingMark(registry)).length > 0)

/** Turns containerd's downloads on this node into marks. Overlapping pulls count as one. */
export class OwnPulls {
  #progress = ''
  #progressMs = -Infinity
  #count = 0
  #isPulling = false

  marks(
    registries: readonly string[],
    downloads: readonly ListedDownload[],
    hasFlights: boolean,
    nowMs: number,
  ): CatalogMark[] {
    const progress = downloads
      .map(({ digest, reachedBytes }) => `${digest} ${reachedBytes}`)
      .sort()
      .join()
    if (progress !== this.#progress) this.#progressMs = nowMs
    this.#progress = progress
    const isPulling = hasFlights || (downloads.length > 0 && nowMs - this.#progressMs < staleMs)
    if (isPulling && !this.#isPulling) this.#count += 1
    this.#isPulling = isPulling
    return isPulling ? registries.map((registry) => ({ ...pullingMark(registry), value: this.#count })) : []
  }
}

/**
 * Pauses one download for the pulls of peers. In a large cluster some node is always pulling, so the download waits only for the
 * pulls that it has found running, and then has a short turn. Invariant: a pull overlaps at most one turn.
 */
export class PeerPulls {
  #awaited = new Set<string>()
  #turnUntilMs = -Infinity

  /** @param crossesZones whether the download leaves the zone, and so may share a link with any node */
  mustPause(cluster: PrefetchCluster, registry: string, crossesZones: boolean, nowMs: number): boolean {
    if (nowMs < this.#turnUntilMs) return false
    const running = new Set(
      cluster
        .marked(pullingMark(registry))
        .filter(({ peerId }) => crossesZones || cluster.isNear(peerId))
        .map(({ peerId, value }) => `${peerId} ${value}`),
    )
    this.#awaited = this.#awaited.size === 0 ? running : this.#awaited.intersection(running)
    if (this.#awaited.size === 0 && running.size > 0) this.#turnUntilMs = nowMs + turnMs
    return this.#awaited.size > 0
  }
}
