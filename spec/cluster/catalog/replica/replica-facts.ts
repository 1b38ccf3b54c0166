import { type Digest, digestToBytes } from '../../../../lib/base/core/digest.ts'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import { type TagPair, tagKey } from '../../../../lib/cluster/catalog/replica/elements.ts'
import { includesId } from '../../../../lib/cluster/catalog/replica/id-sets.ts'
import { countOf, type ReplicaState } from '../../../../lib/cluster/catalog/replica/replica-state.ts'

export function holdsDigest(state: ReplicaState, origin: PeerId, digest: Digest): boolean {
  const entry = state.origins.get(origin)
  const id = state.digests.table.find(digestToBytes(digest))
  return entry !== undefined && id >= 0 && includesId(state.digests.table, entry.sets.digests, id)
}

export function announcesTag(state: ReplicaState, origin: PeerId, pair: TagPair): boolean {
  const entry = state.origins.get(origin)
  const id = state.tags.table.find(tagKey(pair))
  return entry !== undefined && id >= 0 && includesId(state.tags.table, entry.sets.tags, id)
}

/** Measures the memory use and element counts of a replica. */
export function replicaSize(state: ReplicaState): { sizeBytes: number; digests: number; pairs: number } {
  let pairs = 0
  let inventories = 0
  for (const origin of state.origins.all()) {
    pairs += origin.sets.digests.length
    inventories += 4 * countOf(origin.sets) + (origin.buckets?.length ?? 0)
  }
  const sizeBytes = inventories + state.digests.sizeBytes + state.tags.sizeBytes
  return { sizeBytes, digests: state.digests.table.size, pairs }
}
