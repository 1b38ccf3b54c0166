import { isDeepStrictEqual } from 'node:util'
import type { StoreBlob } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { walkImage } from '../../../base/core/image-tree.ts'
import { imageKey } from '../../../base/core/store-view.ts'
import { differenceOf } from '../difference.ts'
import { awaitManifests, type EmitChange, type SessionContext } from './context.ts'
import { type Inspected, inspectNode } from './inspect.ts'
import { listStore, toStoreImage } from './listing.ts'
import { manifestNode } from './manifests.ts'

/** A snapshot makes every listener process the entire store, so smaller differences, such as those of a running pull, are emitted singly. */
const maxChangedShare = 0.01

/** Lists the entire store, and emits its differences. With `always`, it emits a snapshot instead. */
export async function refreshAll(
  context: SessionContext,
  emit: EmitChange,
  options: { readonly always: boolean; readonly skipsKept?: boolean; readonly onListed?: () => void },
): Promise<void> {
  const { images, blobs } = await listStore(context, options.skipsKept)
  options.onListed?.()
  const differences = context.view.differences(images, blobs)
  if (!options.always && differences === 0) return
  context.log.debug({ images: images.length, blobs: blobs.length, differences }, 'the store was listed')
  if (!options.always) context.metrics.count('starling_store_audit_differences_total', {}, differences)
  if (options.always) return emit({ type: 'snapshot', images, blobs })
  for (const change of differenceOf(context.view, images, blobs, maxChangedShare * blobs.length))
    await emit(change)
}

/** The trees that one batch of work has already walked, by the digest of their root. */
export type WalkedImages = Map<Digest, Awaited<ReturnType<typeof walkImage>>>

/** Reloads one image and emits any change. Returns true if the image was deleted. */
export async function refreshImage(
  context: SessionContext,
  emit: EmitChange,
  namespace: string,
  name: string,
  trees: WalkedImages,
): Promise<boolean> {
  const message = await context.client.image(namespace, name)
  const image = message && toStoreImage(namespace, message, context.view)
  const reported = context.view.images.get(imageKey(namespace, name))
  if (image === undefined) {
    if (reported !== undefined) await emit({ type: 'image-deleted', namespace, name })
    return reported !== undefined
  }
  if (context.unused.delete(namespace)) trees.clear()
  const tree = trees.get(image.target) ?? (await walkImage(image.target, inspectNode(context)))
  trees.set(image.target, tree)
  awaitManifests(context, tree.absentManifests)
  if (tree.truncated) {
    context.log.warn(
      { image: name, target: image.target },
      'an image exceeds the traversal limits and is only partly shared',
    )
  }
  const isSame = isDeepStrictEqual({ ...reported, updatedMs: 0 }, { ...image, updatedMs: 0 })
  if (isSame && tree.blobs.every((blob) => context.view.has(blob))) context.onRewritten?.(image)
  else await emit({ type: 'image-put', image, blobs: tree.blobs })
  return false
}

/**
 * Emits any change of an inspected blob. Returns false if the caller should retry, because the blob has no metadata
 * record or source label yet. Containerd sets that label shortly after the commit, without an event.
 */
export async function refreshDigest(
  context: SessionContext,
  emit: EmitChange,
  digest: Digest,
  found: Inspected,
): Promise<boolean> {
  const reported = context.view.blobs.get(digest)
  if (found === undefined || found === 'unknown') {
    if (reported !== undefined) await emit({ type: 'blob-deleted', digest })
    return found === undefined
  }
  const isManifest = context.awaited.has(digest) || reported?.children !== undefined
  const node = isManifest ? await manifestNode(context, found) : { blob: found, index: false }
  if (node === undefined) {
    if (reported !== undefined) await emit({ type: 'blob-deleted', digest })
    return true
  }
  const { blob, index } = node
  if (context.awaited.delete(digest) && index) awaitManifests(context, blob.children ?? [])
  if (!context.view.has(blob)) await emit({ type: 'blob-put', blob })
  return isSettled(blob)
}

/** Whether no source label is still to come. A masked blob gets its labels with its commit. */
export const isSettled = ({ sources, isMasked }: StoreBlob) => sources.length > 0 || isMasked === true
