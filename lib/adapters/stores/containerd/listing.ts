import { hash } from 'node:crypto'
import { forEachBounded } from '../../../base/core/bounded.ts'
import type { StoreBlob, StoreImage } from '../../../base/core/content-store.ts'
import { type Digest, isDigest } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { imageLabels } from '../../../base/core/image-labels.ts'
import { treeBounds, walkImage } from '../../../base/core/image-tree.ts'
import type { Labels } from '../../../base/core/image-writer.ts'
import { type KeptCopy, keptCopyOf, keptNamespace } from '../../../base/core/kept-image.ts'
import { isPageType } from '../../../base/core/media-types.ts'
import { imageKey, keptStoreImage, type StoreView } from '../../../base/core/store-view.ts'
import { isNotCreatedYet, listFolder } from '../content-folder.ts'
import { awaitManifests, fileDigestOf, type SessionContext } from './context.ts'
import { mergeSources, originOf, provenanceOf } from './labels.ts'
import { manifestNode } from './manifests.ts'
import { type MaskedInfo, unmask } from './masked-blobs.ts'
import type { ImageMessage } from './protocol.ts'

/** Content beyond these limits is not advertised. */
const listingBounds = { maxImages: 100_000, maxBlobs: 500_000, maxNameLength: 4096 } as const

export interface Listing {
  readonly images: readonly StoreImage[]
  readonly blobs: readonly StoreBlob[]
}

/**
 * Returns undefined for an image with an unsupported digest algorithm, or an empty or oversized name. A pull that gets a web page
 * in place of the manifest overwrites the record with it. The name then keeps its reported build, as long as that is stored.
 */
export function toStoreImage(
  namespace: string,
  image: ImageMessage,
  reported?: Pick<StoreView, 'images' | 'blobs'>,
  recordOf = keptCopyOf,
): StoreImage | undefined {
  const target = image.target?.digest ?? ''
  if (!isDigest(target) || image.name === '' || image.name.length > listingBounds.maxNameLength)
    return undefined
  if (isPageType(image.target?.mediaType ?? '')) {
    const previous = reported?.images.get(imageKey(namespace, image.name))
    return previous && reported?.blobs.has(previous.target) ? previous : undefined
  }
  if (namespace === keptNamespace) {
    // Without its record, a copy would look like an import.
    const kept = recordOf(image.labels)
    return kept?.digest === target ? keptStoreImage(namespace, image.name, kept) : undefined
  }
  const importRecord = image.labels[imageLabels.importRecord]
  const { updatedAt } = image
  return {
    namespace,
    name: image.name,
    target,
    ...(importRecord && { importRecord }),
    ...(updatedAt && { updatedMs: updatedAt.seconds * 1000 + Math.floor(updatedAt.nanos / 1e6) }),
    ...provenanceOf(namespace, image),
  }
}

/**
 * Lists all images and blobs in the configured namespaces, and parses manifests to fill in their children.
 * @param skipsKept takes the kept copies from the view, and checks only that their files exist
 * @throws StarlingError STORE_UNAVAILABLE, or a system error from the content directory
 */
export async function listStore(context: SessionContext, skipsKept = false): Promise<Listing> {
  const images: StoreImage[] = []
  const blobs = new Map<Digest, StoreBlob>()
  const masked: MaskedInfo[] = []
  let complete = true
  // All names of a kept copy have the same labels, and share one record to save memory.
  const records = new Map<string, KeptCopy | undefined>()
  const recordOf = (labels: Labels) =>
    records.getOrInsertComputed(hash('sha256', Object.entries(labels).sort().join()), () =>
      keptCopyOf(labels),
    )
  for (const namespace of context.namespaces) {
    if (skipsKept && namespace === keptNamespace) continue
    for (const message of await context.client.images(namespace)) {
      context.unused.delete(namespace)
      const image = toStoreImage(namespace, message, context.view, recordOf)
      if (image === undefined) context.metrics.count('starling_store_skipped_total', { reason: 'bad-image' })
      else if (images.length < listingBounds.maxImages) images.push(image)
      else complete = false
    }
    if (!context.unused.has(namespace))
      complete = (await listContents(context, namespace, blobs, masked)) && complete
  }
  const reported = skipsKept ? reportedCopies(context.view, blobs) : []
  if (!skipsKept) context.masks.replace(masked)
  for (const { digest, sizeBytes, labels } of masked) {
    const origin = originOf(keptNamespace, labels, undefined, context.filter)
    if (!blobs.has(digest))
      blobs.set(digest, { digest, sizeBytes, isMasked: true, children: undefined, ...origin })
  }
  if (!complete) {
    context.log.warn(
      listingBounds,
      'the store exceeds the listing limits; the remaining content is not shared',
    )
  }
  await dropAbsent(context, blobs)
  if (!skipsKept) context.awaited.clear()
  await readChildren(context, new Set(images.map((image) => image.target)), blobs)
  return { images: [...images, ...reported], blobs: [...blobs.values()] }
}

/** Returns the reported names of the kept copies, and adds their blobs to a listing of the other namespaces. */
function reportedCopies(view: StoreView, blobs: Map<Digest, StoreBlob>): StoreImage[] {
  const images = [...view.images.values()].filter(({ kept }) => kept)
  for (const digest of view.reach(images.map(({ target }) => target))) {
    const [known, listed] = [view.blobs.get(digest), blobs.get(digest)]
    if (known === undefined) continue
    if (listed === undefined) blobs.set(digest, known)
    else if (known.children !== undefined) {
      // A copy labels its manifests too.
      const repositories = mergeSources(listed.repositories ?? [], known.repositories ?? [])
      const sources = mergeSources(listed.sources, known.sources)
      blobs.set(digest, {
        ...listed,
        sources,
        children: known.children,
        ...(repositories.length > 0 && { repositories }),
      })
    }
  }
  return images
}

async function listContents(
  context: SessionContext,
  namespace: string,
  blobs: Map<Digest, StoreBlob>,
  masked: MaskedInfo[],
): Promise<boolean> {
  let count = 0
  for await (const info of context.client.contents(namespace)) {
    context.blobCounts.set(namespace, ++count)
    const { digest, sizeBytes, labels } = info
    const known = blobs.get(digest)
    if (known === undefined && blobs.size + masked.length >= listingBounds.maxBlobs) return false
    const real = unmask(namespace, info)
    if (real !== undefined) {
      masked.push(real)
      continue
    }
    blobs.set(digest, {
      digest,
      sizeBytes,
      ...originOf(namespace, labels, known, context.filter),
      children: undefined,
    })
  }
  return true
}

/** Drops blobs that have a metadata record but no file. */
async function dropAbsent(context: SessionContext, blobs: Map<Digest, StoreBlob>): Promise<void> {
  if (context.contentPath === undefined || blobs.size === 0) return
  // Containerd has blobs, so the missing directory must be the wrong path. Reconnecting falls back to gRPC.
  if (await isNotCreatedYet(context.contentPath))
    throw new StarlingError(
      'STORE_UNAVAILABLE',
      `containerd has blobs, but ${context.contentPath} does not exist`,
    )
  const files = await listFolder(context.contentPath)
  for (const [digest, blob] of blobs) {
    if (files.has(fileDigestOf(context, blob))) continue
    blobs.delete(digest)
    context.metrics.count('starling_store_skipped_total', { reason: 'no-file' })
  }
}

async function readChildren(
  context: SessionContext,
  targets: ReadonlySet<Digest>,
  blobs: Map<Digest, StoreBlob>,
): Promise<void> {
  await forEachBounded(targets, treeBounds.concurrency, async (target) => {
    const tree = await walkImage(
      target,
      async (digest, manifest) => {
        const blob = blobs.get(digest)
        if (blob === undefined || !manifest) return blob && { blob, index: false }
        const node = await manifestNode(context, blob)
        if (node === undefined) blobs.delete(digest)
        else blobs.set(digest, node.blob)
        return node
      },
      { ...treeBounds, concurrency: 1 },
    )
    awaitManifests(context, tree.absentManifests)
    if (tree.truncated)
      context.log.warn({ target }, 'an image exceeds the traversal limits and is only partly shared')
  })
}
