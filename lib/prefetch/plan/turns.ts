// A prefetch is no download of containerd, so it cannot take part in a flight. Nodes instead take turns, which they claim with marks.

import { hash } from 'node:crypto'
import type { CatalogMark } from '../../core/cluster.ts'
import { type Digest, digestHex } from '../../core/digest.ts'
import { type PrefetchCluster, prefetchMark } from './cluster.ts'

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

/** One node's wait for its turn to download some layers. One node brings a layer into a zone, and each holder there feeds two others. */
export class DownloadTurn {
  readonly #registry: string
  readonly #digests: readonly Digest[]
  #freeSinceMs: number | undefined
  #claimedMs: number | undefined

  constructor(registry: string, digests: readonly Digest[]) {
    this.#registry = registry
    this.#digests = digests
  }

  /** The marks that this node must announce, from a step until its download has ended. */
  claims(): CatalogMark[] {
    return this.#claimedMs === undefined ? [] : this.#digests.map((digest) => this.#claim(digest))
  }

  #claim(digest: Digest): CatalogMark {
    return { value: 1, ...prefetchMark(this.#registry, digestHex(digest), 'download') }
  }

  /** Returns whether the download may start. */
  step(cluster: PrefetchCluster, nowMs: number): boolean {
    const layers = this.#digests.map((digest) => ({
      holders: cluster.holders(this.#registry, digest).near,
      rivals: cluster.marked(this.#claim(digest)).filter(({ peerId }) => cluster.isNear(peerId)),
    }))
    const crosses = layers.filter(({ holders }) => holders === 0)
    if (this.#claimedMs === undefined) {
      const places = Math.min(
        ...layers.map(({ holders, rivals }) => Math.max(1, readersPerHolder * holders) - rivals.length),
      )
      this.#freeSinceMs = places > 0 ? (this.#freeSinceMs ?? nowMs) : undefined
      if (this.#freeSinceMs === undefined) return false
      const gone = Math.min(...layers.map(({ holders, rivals }) => holders + rivals.length))
      const delayMs = turnDelayMs(this.#digests.at(-1) ?? '', cluster.self, cluster.size().near, places, gone)
      if (nowMs - this.#freeSinceMs < delayMs) return false
      this.#claimedMs = nowMs
    } else if (crosses.some(({ rivals }) => rivals.some(({ peerId }) => peerId < cluster.self))) {
      this.#claimedMs = this.#freeSinceMs = undefined
      return false
    }
    // A rival that does not yield has already begun.
    return crosses.every(
      ({ rivals }) => rivals.length === 0 && nowMs - (this.#claimedMs ?? nowMs) >= settleMs,
    )
  }
}
