import { createHash } from 'node:crypto'
import { lstat, open, opendir } from 'node:fs/promises'
import { join } from 'node:path'
import { forEachBounded } from '../../../base/core/bounded.ts'
import type { StoreBlob, StoreImage } from '../../../base/core/content-store.ts'
import { type Digest, digestHex, isDigest } from '../../../base/core/digest.ts'
import { ignoreMissing, systemErrorCode } from '../../../base/core/errors.ts'
import { type FindNode, isIndexMediaType, treeBounds, walkImage } from '../../../base/core/image-tree.ts'
import { type ParsedManifest, parseManifest } from '../../../base/core/manifest.ts'
import { maxManifestSizeBytes } from '../../../base/core/media-types.ts'
import { blobPath, blobsFolder, layoutBounds, openFlags } from './layout.ts'

/** The result of a scan, which also serves as a cache for the next one. */
export interface Scan {
  readonly blobs: ReadonlyMap<Digest, StoreBlob>
  /** Parsed manifests. `wrong` marks a digest mismatch, and `other` a blob that is not a manifest. */
  readonly manifests: ReadonlyMap<Digest, ParsedManifest | 'other' | 'wrong'>
  /** True if the layout or one of its images exceeded the scan limits. */
  readonly truncated: boolean
}

export const emptyScan: Scan = { blobs: new Map(), manifests: new Map(), truncated: false }

/** The only valid digest for an empty file. Any other empty blob is still being written. */
const emptyDigest = `sha256:${createHash('sha256').digest('hex')}` as Digest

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
  const { digests, complete } = await listDigests(path)
  let truncated = !complete
  await forEachBounded(digests, treeBounds.concurrency, async (digest) => {
    const known = trusted(digest) ? last.blobs.get(digest) : undefined
    const sizeBytes = known?.sizeBytes ?? (await fileSize(join(blobsFolder(path), digestHex(digest))))
    if (sizeBytes === undefined || (sizeBytes === 0 && digest !== emptyDigest)) return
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

/** Returns the scanned blobs that are reachable from `target`. */
export async function imageBlobs(scan: Scan, target: Digest): Promise<readonly StoreBlob[]> {
  const tree = await walkImage(target, async (digest) => {
    const blob = scan.blobs.get(digest)
    const parsed = scan.manifests.get(digest)
    const index = typeof parsed === 'object' && isIndexMediaType(parsed.mediaType)
    return blob && { blob, index }
  })
  return tree.blobs
}

async function listDigests(path: string): Promise<{ digests: readonly Digest[]; complete: boolean }> {
  const digests: Digest[] = []
  try {
    for await (const entry of await opendir(blobsFolder(path), { bufferSize: 512 })) {
      const digest = `sha256:${entry.name}`
      if (!entry.isFile() || !isDigest(digest)) continue
      if (digests.length >= layoutBounds.maxBlobs) return { digests, complete: false }
      digests.push(digest)
    }
  } catch (error) {
    if (systemErrorCode(error) !== 'ENOENT') throw error
  }
  return { digests, complete: true }
}

async function fileSize(file: string): Promise<number | undefined> {
  const stats = await lstat(file).catch(ignoreMissing)
  return stats?.isFile() ? stats.size : undefined
}

/** Returns `wrong` on a digest mismatch, and `other` if the blob is oversized or not a manifest. */
async function readManifest(path: string, blob: StoreBlob): Promise<ParsedManifest | 'other' | 'wrong'> {
  if (blob.sizeBytes > maxManifestSizeBytes) return 'other'
  const bytes = await readWhole(blobPath(path, blob.digest), blob.sizeBytes)
  const hex = createHash('sha256').update(bytes).digest('hex')
  if (hex !== digestHex(blob.digest)) return 'wrong'
  return parseManifest(bytes) ?? 'other'
}

/** Reads up to `sizeBytes` bytes. Returns an empty array if the file is missing. */
async function readWhole(file: string, sizeBytes: number): Promise<Uint8Array> {
  const bytes = Buffer.alloc(sizeBytes)
  let filled = 0
  try {
    await using handle = await open(file, openFlags)
    while (filled < bytes.length) {
      const { bytesRead } = await handle.read(bytes, filled, bytes.length - filled, filled)
      if (bytesRead === 0) break
      filled += bytesRead
    }
  } catch (error) {
    if (systemErrorCode(error) !== 'ENOENT') throw error
  }
  return bytes.subarray(0, filled)
}
