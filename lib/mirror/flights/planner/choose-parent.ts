import { ingestStepBytes } from '../../../base/core/lookup.ts'
import type { FlightTree, Participant } from './flight-tree.ts'
import type { FlightSettings } from './settings.ts'

/** Each hop of a chain adds the transfer time of about this many bytes. */
const stepBytes = 256 * 2 ** 10
/** The additional hops of a chain may delay a blob by at most its transfer time divided by this. */
const chainShare = 2

/** The nodes that may join a flight, and the round trip within a zone. */
export interface FlightPopulation {
  readonly nodes: number
  readonly roundTripMs: number
}

/**
 * The maximum length of a chain. A single child gets its parent's full uplink, so a chain is fastest while the delay of
 * its hops is small. A tree halves the rate but has logarithmic depth. A long chain that becomes a tree has both costs, so
 * it stays short unless all nodes fit into it.
 */
function chainLength(
  sizeBytes: number | undefined,
  population: FlightPopulation,
  settings: FlightSettings,
): number {
  if (sizeBytes === undefined) return settings.maxChain
  const { nodes, roundTripMs } = population
  const hops = Math.max(1, Math.floor(sizeBytes / stepBytes / chainShare))
  // A tree has hops too, each of which takes twice as long.
  const fitsAll = nodes - 2 * Math.log2(nodes) <= hops && (nodes * roundTripMs) / 2 <= settings.patienceMs
  return fitsAll ? Number.POSITIVE_INFINITY : Math.min(settings.maxChain, hops)
}

/**
 * The parent for `child`: its own zone comes first, then the lowest depth with a free slot. Never a lost parent, a descendant, or a
 * participant without a path to a root. Undefined if there is none. A root gets a single child if possible: that adds at most one
 * hop, and the blob crosses the root's link only once, which may be the slowest.
 */
export function chooseParent(
  tree: FlightTree,
  child: Participant,
  settings: FlightSettings,
  population: FlightPopulation,
): Participant | undefined {
  const wanted =
    tree.size <= chainLength(sizeOf(tree, child), population, settings) ? 1 : Math.min(2, settings.maxFanout)
  const more = Math.min(wanted + 1, settings.maxFanout)
  const ineligible = new Set<Participant>([child])
  const copies = [...tree.all()].filter(
    (one) => one.progress.state === 'done' && one.zone === child.zone && canAdopt(one, child),
  )
  for (const want of [
    { sameZone: true, fanout: wanted, rootFanout: 1 },
    { sameZone: true, fanout: more },
    { sameZone: true, fanout: settings.maxFanout },
    { sameZone: false, fanout: wanted },
    { sameZone: false, fanout: more },
    { sameZone: false, fanout: settings.maxFanout },
  ]) {
    for (;;) {
      const found = best(tree, child, { ...want, ineligible })
      if (found === undefined) break
      const root = tree.rootOf(found)
      const isUsable = root.root && root.progress.state !== 'stuck' && !child.lost.has(root.peerId)
      // A complete copy is better than a download in progress, unless that download replaces the copy.
      const isOvertaken =
        root.progress.state !== 'done' && copies.some(({ peerId }) => !root.lost.has(peerId))
      if (isUsable && !isOvertaken && !tree.isBelow(found, child)) return found
      ineligible.add(found)
    }
  }
  return undefined
}

/**
 * The participant with the most bytes, for a `child` whose lost parent left the flight without a usable root. It will notice the loss itself
 * and lead. Undefined if `child` has the most bytes.
 */
export function chooseNewLeader(
  tree: FlightTree,
  child: Participant,
  nowMs: number,
  settings: FlightSettings,
): Participant | undefined {
  let successor: Participant | undefined
  let moreThan = child.progress.offset + ingestStepBytes
  for (const candidate of tree.all()) {
    const { progress, children, slots } = candidate
    if (progress.offset < moreThan || progress.state === 'stuck' || child.lost.has(candidate.peerId)) continue
    if (candidate.cannotLead) continue
    if (candidate.silent || candidate.lossReports > 0 || nowMs - candidate.heardMs > settings.patienceMs)
      continue
    if (children.size >= Math.min(slots, settings.maxFanout) || tree.isBelow(candidate, child)) continue
    successor = candidate
    moreThan = progress.offset + 1
  }
  return successor
}

/** Each move costs a new connection, and the data in transit on the old one. */
const maxMoves = 2
const minMovedBytes = 4 * ingestStepBytes

/** A new parent may be this share of the blob behind its child, because their reports have different ages. */
const maxLagShare = 1 / 8

/**
 * A chain branches when a follower replaces its parent, or when it grows after another zone has begun to follow its end. One
 * node then uploads two copies, and another none.
 * @returns the end of another branch, which can feed `child` instead
 */
export function chooseChainEnd(
  tree: FlightTree,
  child: Participant,
  settings: FlightSettings,
  population: FlightPopulation,
): Participant | undefined {
  const {
    parent,
    progress: { offset, sizeBytes = 0 },
    moves,
  } = child
  if (
    parent === undefined ||
    parent.children.size < 2 ||
    tree.size > chainLength(sizeBytes, population, settings)
  )
    return undefined
  const isOldestChild = [...parent.children].find(({ zone }) => zone === parent.zone) === child
  if (isOldestChild || moves >= maxMoves || sizeBytes - offset < minMovedBytes) return undefined
  const isEnd = (one: Participant) =>
    one.children.size === 0 &&
    one.progress.state === 'open' &&
    one.progress.offset >= offset - maxLagShare * sizeBytes &&
    (one.zone === child.zone || parent.zone !== child.zone) &&
    !child.followedMs.has(one.peerId) &&
    canAdopt(one, child) &&
    tree.isBelow(one, parent) &&
    !tree.isBelow(one, child)
  return [...tree.all()].find(isEnd)
}

function canAdopt({ peerId, lossReports, slots, children }: Participant, child: Participant): boolean {
  return lossReports === 0 && children.size < slots && !child.lost.has(peerId)
}

/**
 * The children that keep their place if `child` joins. A parent that it has lost is slow or gone, and another zone's node
 * moves to the chain's new end.
 */
function fedChildren({ children, zone }: Participant, child: Participant): number {
  let count = 0
  for (const one of children)
    if (!child.lost.has(one.peerId) && (one.zone === zone || child.zone !== zone)) count++
  return count
}

function best(
  tree: FlightTree,
  child: Participant,
  want: {
    sameZone: boolean
    fanout: number
    rootFanout?: number
    ineligible: ReadonlySet<Participant>
  },
): Participant | undefined {
  let found: Participant | undefined
  for (const candidate of tree.all()) {
    const fanout = (candidate.root && want.rootFanout) || want.fanout
    if (
      fedChildren(candidate, child) >= fanout ||
      !canAdopt(candidate, child) ||
      want.ineligible.has(candidate)
    )
      continue
    if (candidate.progress.state === 'stuck') continue
    if (want.sameZone && candidate.zone !== child.zone) continue
    if (found === undefined || isBetter(candidate, found)) found = candidate
  }
  return found
}

function isBetter(a: Participant, b: Participant): boolean {
  if (a.depth !== b.depth) return a.depth < b.depth
  if (a.children.size !== b.children.size) return a.children.size < b.children.size
  return a.progress.offset > b.progress.offset
}

function sizeOf(tree: FlightTree, child: Participant): number | undefined {
  if (child.progress.sizeBytes !== undefined) return child.progress.sizeBytes
  for (const { progress } of tree.all()) if (progress.sizeBytes !== undefined) return progress.sizeBytes
  return undefined
}
