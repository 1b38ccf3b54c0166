import { type Digest, digestToBytes } from '../../../base/core/digest.ts'
import { tagPairSizeBytes } from './element-codec.ts'
import {
  type ElementChange,
  keySizeBytes,
  maxInventoryElements,
  packKeys,
  type TagPair,
  tagKey,
} from './elements.ts'
import { includesId } from './id-sets.ts'
import type { ElementsByText, LocalInventory } from './local-inventory.ts'
import { countOf, type ReplicaState } from './replica-state.ts'

interface Difference {
  readonly text: string
  readonly element: Digest | TagPair
  readonly isNew: boolean
}

/**
 * Returns the unannounced changes among the `pending` elements: as many as fit in one message, or all of them
 * (`isLarge`) if they need more than `maxMessages`. Returned and unchanged elements are removed from `pending`.
 * Additions stay pending while the inventory is full.
 */
export function takeOwnChanges(
  state: ReplicaState,
  local: LocalInventory,
  pending: ElementsByText,
  bounds: { readonly messageBytes: number; readonly maxMessages: number },
): { readonly change: ElementChange; readonly isLarge: boolean } {
  const differences: Difference[] = []
  for (const [text, element] of pending) {
    const isNew = local.offers(state.registry, element)
    if (isNew === isAnnounced(state, element)) pending.delete(text)
    else differences.push({ text, element, isNew })
  }
  const totalBytes = differences.reduce((sum, one) => sum + sizeBytesOf(one), 0)
  const isLarge = totalBytes > bounds.maxMessages * bounds.messageBytes
  let bytes = isLarge ? totalBytes : bounds.messageBytes
  let remaining = maxInventoryElements - countOf(state.origins.self.sets)
  const taken = differences.filter((one) => {
    const sizeBytes = sizeBytesOf(one)
    if (sizeBytes > bytes || (one.isNew && remaining === 0)) return false
    bytes -= sizeBytes
    if (one.isNew) remaining -= 1
    return pending.delete(one.text)
  })
  const added = taken.flatMap(({ element, isNew }) => (isNew ? [element] : []))
  const gone = taken.flatMap(({ element, isNew }) => (isNew ? [] : [element]))
  const change = {
    addDigests: packKeys(added.filter(isDigest).map(keyOf)),
    removeDigests: packKeys(gone.filter(isDigest).map(keyOf)),
    addTags: added.filter(isTag),
    removeTags: packKeys(gone.filter(isTag).map(keyOf)),
  }
  return { change, isLarge }
}

/**
 * Whether the `pending` elements change no peer's pull: they only add digests with enough holders, and names for those that a live
 * peer announces too.
 */
export function areRedundant(
  state: ReplicaState,
  local: LocalInventory,
  pending: ElementsByText,
  hasEnoughHolders: (digest: Digest) => boolean,
): boolean {
  const { registry, tags, origins } = state
  const isKnown = (element: Digest | TagPair) => {
    if (isDigest(element)) return hasEnoughHolders(element)
    const id = tags.table.find(keyOf(element))
    return id >= 0 && tags.postings.countIn(id, origins.othersMask) > 0 && hasEnoughHolders(element.digest)
  }
  return pending.values().every((element) => {
    const isOffered = local.offers(registry, element)
    return isOffered === isAnnounced(state, element) || (isOffered && isKnown(element))
  })
}

function isAnnounced({ origins, digests, tags }: ReplicaState, element: Digest | TagPair): boolean {
  const { sets } = origins.self
  const [{ table }, ids] = isDigest(element) ? [digests, sets.digests] : [tags, sets.tags]
  if (ids.length === 0) return false
  const id = table.find(keyOf(element))
  return id >= 0 && includesId(table, ids, id)
}

function isDigest(element: Digest | TagPair): element is Digest {
  return typeof element === 'string'
}

function isTag(element: Digest | TagPair): element is TagPair {
  return !isDigest(element)
}

function keyOf(element: Digest | TagPair): Uint8Array {
  return isDigest(element) ? digestToBytes(element) : tagKey(element)
}

function sizeBytesOf({ element, isNew }: Difference): number {
  return isNew && !isDigest(element) ? tagPairSizeBytes(element) : keySizeBytes
}
