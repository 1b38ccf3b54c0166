import type { StoreBlob, StoreChange, StoreImage } from '../../base/core/content-store.ts'
import { imageKey, StoreView, sameName } from '../../base/core/store-view.ts'

/**
 * Computes the changes that turn the reported view into the listed state.
 * @param maxSteps a larger number of changes is reported as one snapshot
 */
export function differenceOf(
  view: StoreView,
  images: readonly StoreImage[],
  blobs: readonly StoreBlob[],
  maxSteps = 256,
): readonly StoreChange[] {
  const differences = view.differences(images, blobs)
  if (differences === 0) return []
  if (differences > maxSteps) return [{ type: 'snapshot', images, blobs }]
  const listed = new StoreView()
  listed.apply({ type: 'snapshot', images, blobs })
  const changes: StoreChange[] = []
  const covered = new Set<string>()
  for (const image of images) {
    if (sameName(view.images.get(imageKey(image.namespace, image.name)), image)) continue
    const reachable = [...listed.reach([image.target])].flatMap((digest) => listed.blobs.get(digest) ?? [])
    for (const blob of reachable) covered.add(blob.digest)
    changes.push({ type: 'image-put', image, blobs: reachable })
  }
  for (const blob of blobs)
    if (!covered.has(blob.digest) && !view.has(blob)) changes.push({ type: 'blob-put', blob })
  for (const [key, { namespace, name }] of view.images) {
    if (!listed.images.has(key)) changes.push({ type: 'image-deleted', namespace, name })
  }
  for (const digest of view.blobs.keys()) {
    if (!listed.blobs.has(digest)) changes.push({ type: 'blob-deleted', digest })
  }
  return changes
}
