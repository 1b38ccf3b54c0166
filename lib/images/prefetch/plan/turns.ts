// A prefetch is no download of containerd, so it cannot take part in a flight. Nodes instead take turns, which they claim with marks.

import { hash } from 'node:crypto'
import type { CatalogMark } from '../../../base/core/cluster.ts'
import { type Digest, digestHex } from '../../../base/core/digest.ts'
import { type PrefetchCluster, prefetchMark } from './cluster.ts'
import { downloadingMark } from './peer-pulls.ts'

/** Longer than a mark needs to reach most nodes. */
const roundMs = 500
/** Lets a concurrent claim arrive before a layer crosses zones. */
const settleMs = 3000
const readersPerHolder = 2

/**
 * How long a node waits for others to take one of some free places. Each round admits twice as many nodes as the last, so few act
 * together, however many or few are waiting.
 * @param subject orders the nodes
 * @param gone the number of nodes that have had their turn
 */
export function turnDelayMs(subject: string, self: string, nodes: number, places = 1, gone = 0): number {
  const share = hash('sha256', `${subject} ${self}`, 'buffer').readUInt32BE() / 2 ** 32
  return roundMs * Math.log2(Math.max(1, (share * nodes - gone) / places))
}

const turnMark = (registry: string, digest: Digest): CatalogMark => ({
  value: 1,
  ...prefetchMark(registry, digestHex(digest), 'download'),
})

/** The peers in this node's zone that have claimed a turn for a layer. */
export const downloaders = (cluster: PrefetchCluster, registry: string, digest: Digest) =>
  cluster.marked(turnMark(registry, digest)).filter(({ peerId }) => cluster.isNear(peerId))

/**
 * The state of a layer in this node's zone. One node at a time brings it into the zone, or reads it from the first holder there,
 * because that holder may be behind a slow link too. Each further holder feeds two nodes.
 */
function layerIn(cluster: PrefetchCluster, registry: string, digest: Digest) {
  const holders = cluster.holders(registry, digest).near
  const rivals = downloaders(cluster, registry, digest)
  return { digest, holders, rivals, places: 1 + readersPerHolder * Math.max(0, holders - 1) }
}

/** The peer that has the zone's only turn for a layer. */
export function soleDownloader(
  cluster: PrefetchCluster,
  registry: string,
  digest: Digest,
): string | undefined {
  // Every blob request of a pull comes here, and counting holders costs more than this.
  if (downloaders(cluster, registry, digest).length === 0) return undefined
  const { places, rivals } = layerIn(cluster, registry, digest)
  return places === 1 ? rivals.map(({ peerId }) => peerId).sort()[0] : undefined
}

/**
 * One node's wait for its turn to download some layers. The turn ends before the first layer without a free place, so a node follows
 * another one layer by layer, and unpacks meanwhile.
 */
export class DownloadTurn {
  readonly #registry: string
  readonly #digests: readonly Digest[]
  #freeSinceMs: number | undefined
  #claimedMs = 0
  /** The layers of the turn, in their state before the claim. */
  #claimed: ReturnType<typeof layerIn>[] = []

  constructor(registry: string, digests: readonly Digest[]) {
    this.#registry = registry
    this.#digests = digests
  }

  /** Whether it takes the only place for a layer. */
  get isExclusive(): boolean {
    return this.#claimed.some(({ places }) => places === 1)
  }

  covers(digest: Digest): boolean {
    return this.#claimed.some((layer) => layer.digest === digest)
  }

  /**
   * The marks that this node must announce, from a step until its download has ended.
   * @param isOffered whether a layer has arrived. If it has crossed zones, its claim then ends, because it occupies the only place.
   */
  claims(isOffered?: (digest: Digest) => boolean): CatalogMark[] {
    if (this.#claimed.length === 0) return []
    const open = this.#claimed.filter(({ digest, holders }) => holders > 0 || !isOffered?.(digest))
    return [downloadingMark(this.#registry), ...open.map(({ digest }) => turnMark(this.#registry, digest))]
  }

  /** Returns whether the download may start. */
  step(cluster: PrefetchCluster, nowMs: number): boolean {
    const layers = this.#digests.map((digest) => layerIn(cluster, this.#registry, digest))
    if (this.#claimed.length === 0) {
      const taken = layers.findIndex(({ places, rivals }) => rivals.length >= places)
      const free = taken === -1 ? layers : layers.slice(0, taken)
      this.#freeSinceMs = free.length > 0 ? (this.#freeSinceMs ?? nowMs) : undefined
      if (this.#freeSinceMs === undefined) return false
      const places = Math.min(...free.map((layer) => layer.places - layer.rivals.length))
      const gone = Math.min(...free.map(({ holders, rivals }) => holders + rivals.length))
      const delayMs = turnDelayMs(this.#digests.at(-1) ?? '', cluster.self, cluster.size().near, places, gone)
      if (nowMs - this.#freeSinceMs < delayMs) return false
      this.#claimed = free
      this.#claimedMs = nowMs
    }
    const exclusive = layers.filter(({ digest, places }) => places === 1 && this.covers(digest))
    if (exclusive.some(({ rivals }) => rivals.some(({ peerId }) => peerId < cluster.self))) {
      this.#claimed = []
      this.#freeSinceMs = undefined
    }
    // A rival that does not yield has already begun.
    return exclusive.every(
      ({ holders, rivals }) =>
        rivals.length === 0 && nowMs - this.#claimedMs >= (holders === 0 ? settleMs : roundMs),
    )
  }
}
