import { compareAge, sameBytes } from './checkpoint.ts'
import { bucketsOf, countOf, type ReplicaState } from './replica-state.ts'
import { shortBucketHashes } from './set-hash.ts'
import { type OriginSummary, setHashPrefixBytes } from './sync-answer.ts'
import { type InventoryWant, maxWants } from './sync-request.ts'

/** Target response size of one fetch. A single inventory may exceed it. */
const batchBytes = 2 ** 20
/** Average encoded size of an element, including tags. */
const elementBytes = 40
/** Below this many elements the hashes of buckets cost more than they save. */
const compareBucketsFrom = 256
/** Estimated response size when only the differing buckets of an inventory are fetched. */
const differenceBytes = 16_384

export interface FetchPlan {
  /** Inventories for which the peer reports a newer checkpoint. */
  readonly newer: readonly OriginSummary[]
  /** The peer reports a newer or conflicting checkpoint of this node's own inventory. */
  readonly ownStateIsBehind: boolean
}

/**
 * Selects the inventories to fetch, given a peer's summaries. Origins for which `isKnown` is false are not members and
 * are ignored.
 */
export function planFetch(
  state: ReplicaState,
  theirs: readonly OriginSummary[],
  isKnown: (shortId: string) => boolean,
): FetchPlan {
  const newer: OriginSummary[] = []
  let ownStateIsBehind = false
  const { self } = state.origins
  for (const summary of theirs) {
    const known = state.origins.byShortId(summary.shortId)?.checkpoint
    const age = known === undefined ? 1 : compareAge(summary, known)
    if (summary.shortId === self.shortId) {
      const conflicts =
        age === 0 && !sameBytes(summary.setHashPrefix, known!.setHash.subarray(0, setHashPrefixBytes))
      ownStateIsBehind ||= age > 0 || conflicts
    } else if (age > 0 && isKnown(summary.shortId)) {
      newer.push(summary)
    }
  }
  return { newer, ownStateIsBehind }
}

/** Removes from the front of `queue` as many inventories as fit in one request. */
export function takeBatch(state: ReplicaState, queue: OriginSummary[]): InventoryWant[] {
  const wants: InventoryWant[] = []
  let bytes = 0
  for (let next = queue[0]; next !== undefined && wants.length < maxWants; next = queue[0]) {
    const whole = next.count * elementBytes
    const known = state.origins.byShortId(next.shortId)
    const byBuckets = known !== undefined && countOf(known.sets) >= compareBucketsFrom
    const expected = byBuckets ? Math.min(whole, differenceBytes) : whole
    if (wants.length > 0 && bytes + expected > batchBytes) break
    queue.shift()
    bytes += expected
    wants.push(wantOf(state, next.shortId))
  }
  return wants
}

/** Builds the request for an origin's newer inventory. Set `whole` after a fetch by buckets has failed. */
export function wantOf(state: ReplicaState, shortId: string, whole = false): InventoryWant {
  const entry = state.origins.byShortId(shortId)
  const known = entry?.checkpoint
  const byBuckets = !whole && known !== undefined && countOf(entry!.sets) >= compareBucketsFrom
  return {
    shortId,
    epoch: known?.epoch ?? 0,
    sequence: known?.sequence ?? 0,
    buckets: byBuckets ? shortBucketHashes(bucketsOf(state, entry!)) : undefined,
    proofOnly: false,
  }
}

/** Requests the signed checkpoint that a peer holds of this node, to verify that it is newer or conflicting. */
export function wantOwnProof(state: ReplicaState): InventoryWant {
  const { shortId, checkpoint } = state.origins.self
  const sequence = Math.max(0, (checkpoint?.sequence ?? 0) - 1)
  return { shortId, epoch: checkpoint?.epoch ?? 0, sequence, buckets: undefined, proofOnly: true }
}
