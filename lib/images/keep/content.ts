import { distinctParts, type ReadManifest, readPlatformParts } from '../../base/archive/image-parts.ts'
import type { ImageTarget, StoredBlob } from '../../base/core/image-writer.ts'
import type { KeptImage } from '../../base/core/kept-image.ts'

export interface KeptContent {
  readonly target: ImageTarget
  /** Each blob once, the manifests first. */
  readonly blobs: readonly (StoredBlob & { readonly kind: 'manifests' | 'blobs' })[]
}

/** Lists the blobs of a kept image. Undefined if a manifest is unavailable, or does not match the record. */
export async function readKeptContent(
  image: KeptImage,
  read: ReadManifest,
): Promise<KeptContent | undefined> {
  const { manifests, blobs, problem } = await readPlatformParts(image, image.path, read)
  const [target] = manifests
  if (target === undefined || problem !== undefined || manifests.length <= image.path.length) return undefined
  const parts = distinctParts([...manifests, ...blobs])
  return {
    target,
    blobs: parts.map(({ digest, sizeBytes }, at) => ({
      digest,
      sizeBytes,
      kind: at < manifests.length ? 'manifests' : 'blobs',
    })),
  }
}
