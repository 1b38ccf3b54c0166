import { LRUCache } from 'lru-cache'
import { ingestStepBytes } from '../../../base/core/lookup.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { hasStarted, type OwnRole } from './roles.ts'

/** A node keeps following an image's leader for this long after it last read from it. */
const followForMs = 3000
const maxEntries = 256

interface Following {
  /** Undefined once a leader has failed the pull, for example because it is pulling another tag. */
  readonly leader: PeerId | undefined
  atMs: number
}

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
  readonly #followed = new LRUCache<string, Following>({ max: maxEntries })
  readonly #ledMs = new LRUCache<string, number>({ max: maxEntries })

  /** The leader of an earlier pull, or its failure, says nothing about this one. */
  beginPull(image: ImageName): void {
    this.#followed.delete(nameOf(image))
  }

  follows(image: ImageName, leader: PeerId, nowMs: number): void {
    const known = this.#current(image, nowMs)
    const isLost = known !== undefined && known.leader === undefined
    this.#followed.set(nameOf(image), { leader: isLost ? undefined : leader, atMs: nowMs })
  }

  /** The rest of the pull claims each blob. */
  lost(image: ImageName, nowMs: number): void {
    if (this.#current(image, nowMs) !== undefined)
      this.#followed.set(nameOf(image), { leader: undefined, atMs: nowMs })
  }

  /** The pull is still running. */
  continues(image: ImageName, nowMs: number): void {
    const known = this.#current(image, nowMs)
    if (known !== undefined) known.atMs = nowMs
  }

  leaderOf(image: ImageName, nowMs: number): PeerId | undefined {
    return this.#current(image, nowMs)?.leader
  }

  /**
   * Whether a parent's first status may deny a blob only because the question has overtaken the request that makes an image's
   * leader expect it. A leader that really lacks the blob responds 404.
   */
  mayNotKnowYet(
    role: OwnRole,
    status: { state: string; sizeBytes: number | undefined },
    nowMs: number,
  ): boolean {
    const isUnknown = status.state === 'gone' && status.sizeBytes === undefined
    if (!isUnknown || role.parentStatus !== undefined || hasStarted(role)) return false
    return this.leaderOf({ registry: role.key.registry, repository: role.repository }, nowMs) === role.parent
  }

  #current(image: ImageName, nowMs: number): Following | undefined {
    const known = this.#followed.get(nameOf(image))
    return known !== undefined && nowMs - known.atMs < followForMs ? known : undefined
  }

  /** This node has begun to lead a blob, or has finished the last one, so its containerd may request another. */
  leads(image: ImageName, nowMs: number): void {
    if (this.leaderOf(image, nowMs) !== undefined) this.#followed.delete(nameOf(image))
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
