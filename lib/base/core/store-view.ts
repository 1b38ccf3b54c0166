import { isDeepStrictEqual } from 'node:util'
import type { StoreBlob, StoreChange, StoreImage } from './content-store.ts'
import type { Digest } from './digest.ts'
import { type KeptCopy, keptNamespace, tagNameOf } from './kept-image.ts'
import { sharedText } from './shared-list.ts'

/** The key of an image, whose name is unique only within its namespace. */
export function imageKey(namespace: string, name: string): string {
  return sharedText(`${namespace}\n${name}`)
}

/** The containerd namespace of Docker's images. */
export const dockerNamespace = 'moby'
/** A placeholder namespace, because image layouts have none. */
export const layoutNamespace = 'oci-layout'

/** Whether the blob has no source label in any namespace. */
export function isUnsourced({ sources, repositories = [] }: StoreBlob): boolean {
  return sources.length + repositories.length === 0
}

/**
 * The blobs whose source labels reveal that an image was pushed: its target, and its top layer, because BuildKit labels only layers.
 * Lower layers may be those of a pulled base image.
 */
export function pushMarkers(target: Digest, blobs: ReadonlyMap<Digest, StoreBlob>): Digest[] {
  const children = blobs.get(target)?.children ?? []
  const platform = children.map((digest) => blobs.get(digest)?.children).find(Boolean)
  return [target].concat((platform ?? children).slice(-1))
}

/** Describes a name of a kept copy. It never counts as an import by itself, and a tag has the age of its build. */
export function keptStoreImage(namespace: string, name: string, kept: KeptCopy): StoreImage {
  const updatedMs = kept.tags.find(({ tag }) => tagNameOf(kept, tag) === name)?.atMs ?? kept.sinceMs
  return { namespace, name, target: kept.digest, pulled: true, updatedMs, kept }
}

/** Hides kept copies from an observer that takes each new name for a pull. */
export function withoutKept(change: StoreChange): StoreChange | undefined {
  if (change.type === 'snapshot') return { ...change, images: change.images.filter(({ kept }) => !kept) }
  if (change.type === 'image-put') return change.image.kept ? undefined : change
  return change.type === 'image-deleted' && change.namespace === keptNamespace ? undefined : change
}

/** Whether a listing has to report nothing about a name. */
export function sameName(reported: StoreImage | undefined, { target, kept }: StoreImage): boolean {
  return reported?.target === target && isDeepStrictEqual(reported.kept, kept)
}

function sameList(a: readonly string[] | undefined, b: readonly string[] | undefined): boolean {
  if (a === b) return true
  return a?.length === b?.length && a?.every((value, index) => value === b?.[index]) === true
}

/** Whether two descriptions of a blob are equal. */
export function sameBlob(a: StoreBlob, b: StoreBlob): boolean {
  return (
    a.digest === b.digest &&
    a.sizeBytes === b.sizeBytes &&
    a.isMasked === b.isMasked &&
    a.isUnsourcedInDocker === b.isUnsourcedInDocker &&
    sameList(a.sources, b.sources) &&
    sameList(a.repositories, b.repositories) &&
    sameList(a.children, b.children)
  )
}

/** The state that results from a sequence of store changes. Stores use it to report only differences. */
export class StoreView {
  readonly images = new Map<string, StoreImage>()
  readonly blobs = new Map<Digest, StoreBlob>()

  apply(change: StoreChange): void {
    if (change.type === 'image-deleted') this.images.delete(imageKey(change.namespace, change.name))
    if (change.type === 'blob-deleted') this.blobs.delete(change.digest)
    if (change.type === 'snapshot') {
      this.images.clear()
      this.blobs.clear()
    }
    const { images, blobs } = addedBy(change)
    for (const image of images) this.images.set(imageKey(image.namespace, image.name), image)
    for (const blob of blobs) this.blobs.set(blob.digest, blob)
  }

  /** The targets, and every digest that their stored manifests lead to. */
  reach(targets: Iterable<Digest>): Set<Digest> {
    const found = new Set(targets)
    for (const digest of found) for (const child of this.blobs.get(digest)?.children ?? []) found.add(child)
    return found
  }

  /** Whether the view already has this description of a blob. */
  has(blob: StoreBlob): boolean {
    const known = this.blobs.get(blob.digest)
    return known !== undefined && sameBlob(known, blob)
  }

  /** Counts the images and blobs of a listing that were added, removed or changed. */
  differences(images: readonly StoreImage[], blobs: readonly StoreBlob[]): number {
    let known = 0
    let changed = 0
    for (const image of images) {
      const reported = this.images.get(imageKey(image.namespace, image.name))
      if (reported !== undefined) known += 1
      if (!sameName(reported, image)) changed += 1
    }
    for (const blob of blobs) {
      const reported = this.blobs.get(blob.digest)
      if (reported !== undefined) known += 1
      if (reported === undefined || !sameBlob(reported, blob)) changed += 1
    }
    return changed + this.images.size + this.blobs.size - known
  }
}

/** The images and blobs that a change reports as present. */
export function addedBy(change: StoreChange): { images: readonly StoreImage[]; blobs: readonly StoreBlob[] } {
  if (change.type === 'snapshot') return change
  if (change.type === 'image-put') return { images: [change.image], blobs: change.blobs }
  return { images: [], blobs: change.type === 'blob-put' ? [change.blob] : [] }
}
