import { type Checkpoint, compareAge } from './checkpoint.ts'
import { keySizeBytes, noChange, type TagPair } from './elements.ts'
import { inBuckets, noElements } from './id-sets.ts'
import type { OriginEntry } from './origin-table.ts'
import { replace, signedAs } from './replace.ts'
import type { ReplicaState } from './replica-state.ts'

/** A complete inventory, or some of its buckets, as received from a peer. */
export interface InventoryContent {
  /** Concatenated 32-byte digests. */
  readonly digests: Uint8Array
  readonly tags: readonly TagPair[]
  /** The buckets included, or undefined for all. Other buckets keep their current content. */
  readonly buckets: readonly number[] | undefined
}

/**
 * `stale` means that the checkpoint is not newer than the known one. `wrong-set-hash` means that the resulting
 * inventory differs from the signed one.
 */
export type InstallOutcome = 'installed' | 'stale' | 'wrong-set-hash'

/** Installs an inventory received from a peer. The caller must have verified the checkpoint's signature. */
export function installInventory(
  state: ReplicaState,
  origin: OriginEntry,
  next: Checkpoint,
  { digests, tags, buckets }: InventoryContent,
): InstallOutcome {
  if (origin.checkpoint !== undefined && compareAge(next, origin.checkpoint) <= 0) return 'stale'
  // The signed element count limits the work that forged content can cause.
  if (digests.length / keySizeBytes + tags.length > next.count) return 'wrong-set-hash'
  const change = { ...noChange, addDigests: digests, addTags: tags }
  const base =
    buckets === undefined ? noElements : inBuckets(state, origin.sets, (bucket) => !buckets.includes(bucket))
  return replace(state, origin, { base, change }, signedAs(next)) ? 'installed' : 'wrong-set-hash'
}
