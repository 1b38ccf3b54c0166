import { partitionPoint } from '../../../base/core/partition-point.ts'
import type { KeyTable } from './key-table.ts'
import { BucketHasher, type BucketHashes, bucketCount, bucketOf, hashSizeBytes } from './set-hash.ts'

/** An inventory as element ids, sorted by key. The arrays are immutable, so readers can detect a change by identity. */
export interface IdSets {
  readonly digests: Uint32Array
  readonly tags: Uint32Array
}

/** The tables that map element ids to keys. */
export interface Tables {
  readonly digests: { readonly table: KeyTable }
  readonly tags: { readonly table: KeyTable }
}

export const noElements: IdSets = { digests: new Uint32Array(0), tags: new Uint32Array(0) }

/** Returns the first position in `ids` whose key is not less than the key of `id`. */
function lowerBound(table: KeyTable, ids: Uint32Array, id: number): number {
  return partitionPoint(ids.length, (at) => table.compare(ids[at]!, id) < 0)
}

export function includesId(table: KeyTable, ids: Uint32Array, id: number): boolean {
  return ids[lowerBound(table, ids, id)] === id
}

/** Returns the position at which a bucket starts in `ids`. For `bucketCount`, it returns the length. */
function bucketStart(table: KeyTable, ids: Uint32Array, bucket: number): number {
  return partitionPoint(ids.length, (at) => bucketOf(table.prefix(ids[at]!)) < bucket)
}

/** Adds and removes ids, in any order. Adding a present id and removing an absent one do nothing. */
export function changeIds(
  table: KeyTable,
  ids: Uint32Array,
  added: readonly number[],
  removed: ReadonlySet<number>,
): Uint32Array {
  const fresh = [...new Set(added)]
    .filter((id) => !includesId(table, ids, id))
    .sort((a, b) => table.compare(a, b))
  const changed = new Uint32Array(ids.length + fresh.length)
  let length = 0
  let from = 0
  const copyUntil = (end: number): void => {
    for (; from < end; from += 1) {
      if (removed.size > 0 && removed.has(ids[from]!)) continue
      changed[length] = ids[from]!
      length += 1
    }
  }
  for (const id of fresh) {
    copyUntil(lowerBound(table, ids, id))
    changed[length] = id
    length += 1
  }
  copyUntil(ids.length)
  return changed.slice(0, length)
}

/** Returns the set difference `ids` minus `others`. Both must be sorted by key. */
export function missingFrom(table: KeyTable, ids: Uint32Array, others: Uint32Array): number[] {
  const missing: number[] = []
  let other = 0
  for (const id of ids) {
    while (other < others.length && others[other] !== id && table.compare(others[other]!, id) < 0) other += 1
    if (others[other] === id) other += 1
    else missing.push(id)
  }
  return missing
}

/** Filters an inventory to the selected buckets. */
export function inBuckets(state: Tables, sets: IdSets, isWanted: (bucket: number) => boolean): IdSets {
  const wanted = (table: KeyTable, ids: Uint32Array) =>
    ids.filter((id) => isWanted(bucketOf(table.prefix(id))))
  return { digests: wanted(state.digests.table, sets.digests), tags: wanted(state.tags.table, sets.tags) }
}

const hasher = new BucketHasher()

/** Returns a copy of `base` with the hashes of the listed buckets recomputed. */
export function hashBuckets(
  { digests: { table: digests }, tags: { table: tags } }: Tables,
  sets: IdSets,
  buckets: Iterable<number>,
  base: BucketHashes = new Uint8Array(bucketCount * hashSizeBytes),
): BucketHashes {
  const hashes = base.slice()
  for (const bucket of buckets) {
    const inBucket = (table: KeyTable, ids: Uint32Array) =>
      ids.subarray(bucketStart(table, ids, bucket), bucketStart(table, ids, bucket + 1))
    const digestIds = inBucket(digests, sets.digests)
    hasher.begin(digestIds.length)
    for (const id of digestIds) hasher.add((target, offset) => digests.copyKey(id, target, offset))
    for (const id of inBucket(tags, sets.tags))
      hasher.add((target, offset) => tags.copyKey(id, target, offset))
    hasher.finish(hashes, bucket)
  }
  return hashes
}
