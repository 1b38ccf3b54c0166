import type { StoreBlob } from '../../../base/core/content-store.ts'
import { type Digest, digestFromBytes, digestToBytes } from '../../../base/core/digest.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { keySizeBytes } from './elements.ts'
import { maskHas } from './postings.ts'
import type { ReplicaState } from './replica-state.ts'

/** Returns the live nodes, including this one, that hold at least one of the digest sets completely. */
export function holdersOfImage(state: ReplicaState, digestSets: readonly (readonly Digest[])[]): PeerId[] {
  const whole = new Uint16Array(state.origins.liveMask.length)
  for (const digestSet of digestSets) {
    const mask = maskOfAll(state, digestSet)
    for (let word = 0; word < mask.length; word += 1) whole[word]! |= mask[word]!
  }
  const peers: PeerId[] = []
  for (const origin of state.origins.all()) if (maskHas(whole, origin.index)) peers.push(origin.peerId)
  return peers
}

function maskOfAll(state: ReplicaState, digests: readonly Digest[]): Uint16Array {
  const mask = state.origins.liveMask.slice()
  for (const digest of digests) {
    const id = state.digests.table.find(digestToBytes(digest))
    if (id < 0) return mask.fill(0)
    state.digests.postings.keepHolders(id, mask)
  }
  return mask
}

/** Yields, in sorted order, the digests that no live node other than `holder` has. */
export function* soleDigests(state: ReplicaState, holder: PeerId): Generator<Digest> {
  const entry = state.origins.get(holder)
  if (entry === undefined) return
  const { table, postings } = state.digests
  const others = state.origins.liveMask.slice()
  others[entry.index >>> 4]! &= ~(1 << (entry.index & 15))
  const key = new Uint8Array(keySizeBytes)
  const view = new DataView(key.buffer)
  for (const id of entry.sets.digests) {
    if (postings.countIn(id, others) > 0) continue
    table.copyKey(id, view, 0)
    yield digestFromBytes(key)
  }
}

/** These limits cap the cost of a malicious index. Real indexes stay below them. */
const maxDepth = 4
const maxDigestSets = 64

/**
 * Returns the alternative digest sets that make an image runnable: one for a manifest, or one per locally stored
 * platform manifest for an index. Returns undefined if this node lacks the manifests, because the catalog does not
 * record references between blobs.
 */
export function completeSets(
  target: Digest,
  find: (digest: Digest) => StoreBlob | undefined,
): readonly (readonly Digest[])[] | undefined {
  const digestSets = digestSetsOf(target, find, maxDepth)
  return digestSets.length === 0 ? undefined : digestSets
}

function digestSetsOf(
  target: Digest,
  find: (digest: Digest) => StoreBlob | undefined,
  depth: number,
): readonly (readonly Digest[])[] {
  const children = find(target)?.children
  if (children === undefined || depth === 0) return []
  const manifests = children.filter((child) => find(child)?.children !== undefined)
  if (manifests.length > 0) {
    const digestSets = manifests.flatMap((manifest) => digestSetsOf(manifest, find, depth - 1))
    return digestSets.slice(0, maxDigestSets).map((digestSet) => [target, ...digestSet])
  }
  // If no child is stored locally, a manifest cannot be distinguished from an index of other platforms.
  return children.some((child) => find(child) !== undefined) ? [[target, ...children]] : []
}
