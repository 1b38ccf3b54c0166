import { LRUCache } from 'lru-cache'
import { ingestStepBytes } from '../../core/lookup.ts'
import type { PeerId } from '../../core/peer-id.ts'

/** A node keeps following an image's leader for this long after it last read from it. */
const followForMs = 3000
const maxEntries = 256

/** The repository of a pull. */
export interface ImageName {
  readonly registry: string
  readonly repository: string
}

/**
 * Gives a pull one leader: the node that leads its first blob is expected to lead the others too. Its followers then lead
 * nothing, so none of their requests needs a requeue. A blob that the leader does not download gets a leader of its own.
 */
export class ImageLeaders {
  readonly #followed = new LRUCache<string, { readonly leader: PeerId; readonly atMs: number }>({
    max: maxEntries,
  })
  readonly #ledMs = new LRUCache<string, number>({ max: maxEntries })

  /** This node follows a leader, or with `undefined` has lost it. */
  follows(image: ImageName, leader: PeerId | undefined, nowMs: number): void {
    if (leader === undefined) this.#followed.delete(nameOf(image))
    else this.#followed.set(nameOf(image), { leader, atMs: nowMs })
  }

  /** A blob of the image is still arriving from peers. */
  continues(image: ImageName, nowMs: number): void {
    this.follows(image, this.leaderOf(image, nowMs), nowMs)
  }

  leaderOf(image: ImageName, nowMs: number): PeerId | undefined {
    const known = this.#followed.get(nameOf(image))
    return known !== undefined && nowMs - known.atMs < followForMs ? known.leader : undefined
  }

  /** This node has begun to lead a blob, or has finished the last one, so its containerd may request another. */
  leads(image: ImageName, nowMs: number): void {
    this.#followed.delete(nameOf(image))
    this.#ledMs.set(nameOf(image), nowMs)
  }

  /** Since when this node's containerd may be about to request another blob of the image. */
  expectsSinceMs(image: ImageName): number {
    return this.#ledMs.get(nameOf(image)) ?? Number.NEGATIVE_INFINITY
  }
}

/** Whether all other nodes can read a blob from its leader at less cost than a claim for a place in a tree. */
export function isReadDirectly(sizeBytes: number | undefined, nodes: number): boolean {
  return sizeBytes !== undefined && sizeBytes * (nodes - 1) <= ingestStepBytes
}

const nameOf = ({ registry, repository }: ImageName) => `${registry}/${repository}`
