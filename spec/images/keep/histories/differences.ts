// The changes that a real store and catalog would report between two simulated states.

import { isDeepStrictEqual } from 'node:util'
import type { Changed } from '../../../../lib/base/core/changes.ts'
import type { CatalogMark } from '../../../../lib/base/core/cluster.ts'
import type { StoreChange, StoreImage } from '../../../../lib/base/core/content-store.ts'
import type { StoreView } from '../../../../lib/base/core/store-view.ts'

export function* storeChanges(before: StoreView, after: StoreView): Generator<StoreChange> {
  for (const blob of after.blobs.values()) if (!before.has(blob)) yield { type: 'blob-put', blob }
  for (const [key, image] of after.images)
    if (!isDeepStrictEqual(before.images.get(key), image)) yield { type: 'image-put', image, blobs: [] }
  for (const [key, image] of before.images)
    if (!after.images.has(key)) yield { type: 'image-deleted', ...image }
  for (const digest of before.blobs.keys())
    if (!after.blobs.has(digest)) yield { type: 'blob-deleted', digest }
}

interface Announced {
  readonly record: { readonly peerId: string }
  readonly side: number
  readonly marks: readonly CatalogMark[]
  readonly images: readonly StoreImage[]
}

export function changedRepositories(before: readonly Announced[], after: readonly Announced[]): Changed {
  const membersOf = (nodes: readonly Announced[]) => nodes.map(({ record, side }) => [record.peerId, side])
  if (!isDeepStrictEqual(membersOf(before), membersOf(after))) return undefined
  const pairsOf = (nodes: readonly Announced[]) =>
    new Set(
      nodes.flatMap(({ marks, images }, index) => [
        ...marks.map(({ repository, text, value }) => `${repository}:${text} ${value} ${index}`),
        ...images.map(({ name, target }) => `${name.slice(name.indexOf('/') + 1)} ${target} ${index}`),
      ]),
    )
  const pairs = pairsOf(before).symmetricDifference(pairsOf(after))
  return new Set(pairs.values().map((pair) => pair.replace(/[:@].*/, '')))
}
