/**
 * Places the copies of one image. A node that has used the image finds its first keeper, and the oldest keeper finds the others. Each
 * candidate decides by its own settings and space. So no node plans an image that it does not have, and none leads the cluster.
 */

import { hash } from 'node:crypto'
import { backoffMs } from '../../../base/core/backoff.ts'
import type { StoredBlob } from '../../../base/core/image-writer.ts'
import type { KeptImage, Shortage } from '../../../base/core/kept-image.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { longLivedAmong } from '../../copies/plan/long-lived.ts'
import type { KeepCluster, KeepNode } from './cluster.ts'
import type { LocalImages } from './local-images.ts'
import type { KeepTerms } from './policy.ts'

/**
 * - `accepted`: the node has the copy, or is getting it.
 * - `busy`: its queue is full, it is moving other copies away, or it waits for another node's download of the missing layers.
 * - `crowded`: the copy fits only in place of others.
 * - `at-limit`: like `full`, but the node has its maximum number of copies.
 * - `declined`: its settings do not cover the image, or an operator has just removed it there.
 */
export const keepResponses = [
  'accepted',
  'busy',
  'crowded',
  'full',
  'at-limit',
  'failed',
  'declined',
] as const
export type KeepResponse = (typeof keepResponses)[number]

/** After this many refusals, a search settles for a crowded node, or pauses. */
const refusalsPerRound = 8
const roundsAfterFailure = 3
const pause = { firstMs: 15_000, maxMs: 900_000 }

export interface PlacementFacts {
  readonly image: KeptImage
  readonly terms: KeepTerms
  readonly keepers: readonly KeepNode[]
  /** Undefined if this node lacks one of them. */
  readonly blobs: readonly StoredBlob[] | undefined
  /** Set without `blobs`. It grows when a blob arrives on this node, or on its first node of the cluster. */
  readonly sources?: number
  readonly cluster: KeepCluster
  readonly wallMs: number
}

export function contentFacts(
  image: KeptImage,
  local: Pick<LocalImages, 'contentOf' | 'partsOf'>,
  isDamaged: boolean,
  cluster: KeepCluster,
): Pick<PlacementFacts, 'blobs' | 'sources'> {
  const { blobs } = local.contentOf(image)
  if (!isDamaged) return { blobs }
  const held = local.partsOf(image).filter((digest) => cluster.holders(image, [digest]).length > 0)
  return { blobs: undefined, sources: blobs.length + held.length }
}

/** Rendezvous hashing: every node computes the same order, and a new member changes little of it. */
function byPreference(image: KeptImage, nodes: readonly KeepNode[], preference: (node: KeepNode) => number) {
  return nodes
    .map((node) => ({ node, rank: preference(node), key: hash('sha256', `${image.digest} ${node.peerId}`) }))
    .sort((a, b) => b.rank - a.rank || (a.key < b.key ? -1 : 1))
    .map(({ node }) => node)
}

/** The first keeper finds further ones, and the last release their surplus. It is a total order, so no views release all copies. */
export function keeperOrder(keepers: readonly KeepNode[]): KeepNode[] {
  return keepers.toSorted(
    (a, b) => (a.createdMs ?? Infinity) - (b.createdMs ?? Infinity) || (a.peerId < b.peerId ? -1 : 1),
  )
}

/** The nodes that could take the next copy, the best first. */
export function candidatesFor({ image, terms, keepers, blobs, cluster, wallMs }: PlacementFacts): KeepNode[] {
  // A peer uses its own data for any blob that the manifest lists, so only a node that has them all may send the image.
  if (blobs === undefined) return [cluster.self]
  const holdersOf = (some: readonly StoredBlob[]) =>
    new Set(
      cluster.holders(
        image,
        some.map(({ digest }) => digest),
      ),
    )
  const complete = holdersOf(blobs).add(cluster.self.peerId)
  const partial = holdersOf([blobs.reduce((a, b) => (b.sizeBytes > a.sizeBytes ? b : a))])
  const all = cluster.nodes(image.registry)
  const holderZones = new Set(all.flatMap(({ peerId, zone }) => (complete.has(peerId) ? zone : [])))
  const eligible = all.filter(({ zone }) => terms.crossZones || holderZones.has(zone))
  const isLongLived = longLivedAmong(eligible, wallMs)
  const needsLongLived = !keepers.some(isLongLived)
  const isLast = keepers.length + 1 >= terms.copies
  const keeperZones = new Set(keepers.map(({ zone }) => zone))
  const taken = new Set(keepers.map(({ peerId }) => peerId))
  const preference = (node: KeepNode) =>
    [
      needsLongLived && isLast && isLongLived(node),
      terms.crossZones && !keeperZones.has(node.zone),
      complete.has(node.peerId),
      isLongLived(node),
      partial.has(node.peerId),
    ].reduce((rank, isMet) => 2 * rank + Number(isMet), 0)
  return byPreference(
    image,
    eligible.filter(({ peerId }) => !taken.has(peerId)),
    preference,
  )
}

export interface NextKeeper {
  readonly node: KeepNode
  readonly mayDisplace: boolean
}

/** The search for an image's next keeper. It repeats its request to a candidate until that one refuses or announces the copy. */
export class KeeperSearch {
  /** The reason why the last round found no keeper. */
  shortage: Shortage | undefined
  /** The nodes have refused the copy. A failed request counts as that only after further rounds. */
  isExhausted = false
  readonly #refusals = new Map<PeerId, KeepResponse>()
  #current: NextKeeper | undefined
  #left = refusalsPerRound
  #pauses = 0
  #sources: number
  #paused = { untilMs: -Infinity, nodes: 0 }

  constructor({ sources = Infinity }: PlacementFacts) {
    this.#sources = sources
  }

  /** Whether a missing blob has arrived since the last call. The earlier refusals then say nothing about the next request. */
  isOutdated({ sources = Infinity }: PlacementFacts): boolean {
    const before = this.#sources
    this.#sources = sources
    return sources > before
  }

  /** A new member ends the pause, because it has space. */
  isPaused(nowMs: number, nodes: number): boolean {
    this.#paused.nodes = Math.min(this.#paused.nodes, nodes)
    return nowMs < this.#paused.untilMs && nodes === this.#paused.nodes
  }

  /** Whether a node has refused the copy in the current round. */
  get wasRefused(): boolean {
    return this.#left < refusalsPerRound
  }

  get pausedUntilMs(): number {
    return this.#paused.untilMs
  }

  /** Returns the node to request now. Undefined starts a pause. */
  next(facts: PlacementFacts, nowMs: number): NextKeeper | undefined {
    const nodes = facts.cluster.nodes(facts.image.registry)
    this.#paused.untilMs = -Infinity
    if (nodes.some(({ peerId }) => peerId === this.#current?.node.peerId)) return this.#current
    const candidates = candidatesFor(facts)
    const untried = candidates.find(({ peerId }) => !this.#refusals.has(peerId))
    const crowded = candidates.find(({ peerId }) => this.#refusals.get(peerId) === 'crowded')
    this.#current =
      untried && this.#left > 0
        ? { node: untried, mayDisplace: false }
        : crowded && { node: crowded, mayDisplace: true }
    if (this.#current !== undefined) return this.#current
    const responses = new Set(this.#refusals.values())
    this.isExhausted = !responses.has('failed') || this.#pauses >= roundsAfterFailure
    if (responses.has('full')) this.shortage = 'no-space'
    else if (responses.has('at-limit')) this.shortage = 'copy-limit'
    else if (facts.blobs === undefined) this.shortage = 'incomplete'
    // This node has every blob, so one failure may come from a peer that is starting or overloaded.
    else if (responses.has('failed')) this.shortage = this.isExhausted ? 'incomplete' : undefined
    else {
      const anywhere = candidatesFor({ ...facts, terms: { ...facts.terms, crossZones: true } })
      this.shortage = candidates.length < anywhere.length ? 'other-zones' : 'no-node'
    }
    if (untried === undefined) this.#refusals.clear()
    this.#left = refusalsPerRound
    // If every node is a keeper, only a new member can help.
    const pauseMs = nodes.length === facts.keepers.length ? pause.maxMs : backoffMs(this.#pauses++, pause)
    this.#paused = { untilMs: nowMs + pauseMs, nodes: nodes.length }
    return undefined
  }

  responded({ node, mayDisplace }: NextKeeper, response: KeepResponse): void {
    if (response === 'accepted' || response === 'busy') return
    this.#refusals.set(node.peerId, mayDisplace && response === 'crowded' ? 'full' : response)
    this.#current = undefined
    this.#left -= 1
  }
}
