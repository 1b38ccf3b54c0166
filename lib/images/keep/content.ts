import { parseDescriptor, parseJson } from '../../base/archive/documents.ts'
import type { Digest } from '../../base/core/digest.ts'
import { isIndexMediaType, treeBounds } from '../../base/core/image-tree.ts'
import type { ImageTarget, StoredBlob } from '../../base/core/image-writer.ts'
import type { KeptImage } from '../../base/core/kept-image.ts'
import { parseManifest } from '../../base/core/manifest.ts'

export interface KeptContent {
  readonly target: ImageTarget
  /** Each blob once, the manifests first. */
  readonly blobs: readonly (StoredBlob & { readonly kind: 'manifests' | 'blobs' })[]
}

/** Lists the blobs of a kept image. Undefined if a manifest is unavailable, or does not match the record. */
export async function readKeptContent(
  image: KeptImage,
  read: (digest: Digest) => Promise<Uint8Array | undefined>,
): Promise<KeptContent | undefined> {
  const blobs = new Map<Digest, KeptContent['blobs'][number]>()
  let target: ImageTarget | undefined
  for (const [depth, digest] of [image.digest, ...image.path].entries()) {
    const bytes = await read(digest)
    const manifest = bytes && parseManifest(bytes)
    if (bytes === undefined || manifest === undefined) return undefined
    const { mediaType, children } = manifest
    const next = image.path[depth]
    const isValid = isIndexMediaType(mediaType) ? next && children.includes(next) : next === undefined
    if (!isValid || children.length > treeBounds.maxDigests) return undefined
    target ??= { mediaType, digest, sizeBytes: bytes.length }
    blobs.set(digest, { digest, sizeBytes: bytes.length, kind: 'manifests' })
    if (next !== undefined) continue
    const { config, layers } = parseJson(bytes) as Record<string, unknown>
    for (const blob of [config, layers ?? []].flat().map(parseDescriptor)) {
      if (blob === undefined) return undefined
      blobs.set(blob.digest, { digest: blob.digest, sizeBytes: blob.sizeBytes, kind: 'blobs' })
    }
  }
  return target && { target, blobs: [...blobs.values()] }
}
