import { forEachBounded } from '../../../base/core/bounded.ts'
import type { StoreBlob, StoreImage } from '../../../base/core/content-store.ts'
import { type Digest, isPossibleSize } from '../../../base/core/digest.ts'
import { type FindNode, isIndexMediaType, treeBounds, walkImage } from '../../../base/core/image-tree.ts'
import { type ParsedManifest, parseManifest } from '../../../base/core/manifest.ts'
import { maxManifestSizeBytes } from '../../../base/core/media-types.ts'
import { fileSize, listFolder, matchesDigest, readSmallFile } from '../content-folder.ts'
import { layoutBounds } from './layout.ts'

/** The result of a scan, which also serves as a cache for the next one. */
export interface Scan {
  readonly blobs: ReadonlyMap<Digest, StoreBlob>
  /** Parsed manifests. `wrong` marks a digest mismatch, and `other` a blob that is not a manifest. */
  readonly manifests: ReadonlyMap<Digest, ParsedManifest | 'other' | 'wrong'>
  /** True if the layout or one of its images exceeded the scan limits. */
  readonly truncated: boolean
}

export const emptyScan: Scan = { blobs: new Map(), manifests: new Map(), truncated: false }

/**
 * Lists a layout's blobs and parses the manifests that `images` reference.
 * @param trusted reports whether a blob's size from the previous scan can be reused
 * @throws a system error if the directory is unreadable
 */
export async function scanBlobs(
  path: string,
  images: readonly StoreImage[],
  last: Scan,
  trusted: (digest: Digest) => boolean,
): Promise<Scan> {
  const blobs = new Map<Digest, StoreBlob>()
  const manifests = new Map<Digest, ParsedManifest | 'other' | 'wrong'>()
  const digests = [...(await listFolder(path, layoutBounds.maxBlobs + 1))]
  let truncated = digests.splice(layoutBounds.maxBlobs).length > 0
  await forEachBounded(digests, treeBounds.concurrency, async (digest) => {
    const known = trusted(digest) ? last.blobs.get(digest) : undefined
    const sizeBytes = known?.sizeBytes ?? (await fileSize(path, digest))
    // An empty file is still being written, unless it is the empty blob.
    if (sizeBytes === undefined || (sizeBytes === 0 && !isPossibleSize(digest, 0))) return
    blobs.set(digest, { digest, sizeBytes, sources: [], children: undefined })
  })
  const find: FindNode = async (digest, manifest) => {
    const blob = blobs.get(digest)
    if (blob === undefined || !manifest) return blob && { blob, index: false }
    const sizeBefore = last.blobs.get(digest)?.sizeBytes
    const known = sizeBefore === blob.sizeBytes ? last.manifests.get(digest) : undefined
    const parsed = manifests.get(digest) ?? known ?? (await readManifest(path, blob))
    manifests.set(digest, parsed)
    if (parsed === 'wrong') {
      blobs.delete(digest)
      return undefined
    }
    if (parsed === 'other') return { blob, index: false }
    const node = { blob: { ...blob, children: parsed.children }, index: isIndexMediaType(parsed.mediaType) }
    blobs.set(digest, node.blob)
    return node
  }
  for (const target of new Set(images.map((image) => image.target))) {
    const tree = await walkImage(target, find)
    truncated ||= tree.truncated
  }
  return { blobs, manifests, truncated }
}

/** Returns `wrong` on a digest mismatch, and `other` if the blob is oversized or not a manifest. */
async function readManifest(path: string, blob: StoreBlob): Promise<ParsedManifest | 'other' | 'wrong'> {
  if (blob.sizeBytes > maxManifestSizeBytes) return 'other'
  const bytes = await readSmallFile(path, blob.digest)
  if (bytes === undefined || !matchesDigest(bytes, blob.digest)) return 'wrong'
  return parseManifest(bytes) ?? 'other'
}
