import type { StoreChange, StoreImage } from '../../../base/core/content-store.ts'
import { imageKey, type StoreView, sameBlob, sameName } from '../../../base/core/store-view.ts'
import { imageBlobs, type Scan } from './scan.ts'

/** A larger number of changes is reported as one snapshot. */
const maxSteps = 256

/** Computes the changes that turn the reported view into the scanned state. */
export async function differenceOf(
  view: StoreView,
  images: readonly StoreImage[],
  scan: Scan,
): Promise<readonly StoreChange[]> {
  const blobs = [...scan.blobs.values()]
  const differences = view.differences(images, blobs)
  if (differences === 0) return []
  if (differences > maxSteps) return [{ type: 'snapshot', images, blobs }]
  const changes: StoreChange[] = []
  const covered = new Set<string>()
  for (const image of images) {
    if (sameName(view.images.get(imageKey(image.namespace, image.name)), image)) continue
    const reachable = await imageBlobs(scan, image.target)
    for (const blob of reachable) covered.add(blob.digest)
    changes.push({ type: 'image-put', image, blobs: reachable })
  }
  for (const blob of blobs) {
    const reported = view.blobs.get(blob.digest)
    if (!covered.has(blob.digest) && (reported === undefined || !sameBlob(reported, blob)))
      changes.push({ type: 'blob-put', blob })
  }
  const names = new Set(images.map((image) => imageKey(image.namespace, image.name)))
  for (const [key, { namespace, name }] of view.images) {
    if (!names.has(key)) changes.push({ type: 'image-deleted', namespace, name })
  }
  for (const digest of view.blobs.keys()) {
    if (!scan.blobs.has(digest)) changes.push({ type: 'blob-deleted', digest })
  }
  return changes
}
