import type { ExplainView } from '../core/activity-view.ts'
import type { Digest } from '../core/digest.ts'
import { treeBounds } from '../core/image-tree.ts'
import { bestFor, type Platform } from '../core/platform.ts'
import { parseDescriptor, parseEntries, parseJson } from './documents.ts'

/** A manifest or blob of an image. */
export interface ImagePart {
  readonly digest: Digest
  readonly kind: ExplainView['content'][number]['kind']
  readonly sizeBytes: number | null
}

/** This exceeds the layer limit of every runtime. */
const maxParts = 1000

/**
 * Lists the blobs of a pull in order: index, manifest, config and layers. The list ends at the first manifest that
 * `read` cannot return.
 */
export async function imageParts(
  root: Digest,
  platform: Platform,
  read: (digest: Digest) => Promise<Uint8Array | undefined>,
): Promise<ImagePart[]> {
  const parts: ImagePart[] = []
  let next: Digest | undefined = root
  for (let depth = 0; next !== undefined && depth < treeBounds.maxDepth; depth++) {
    const digest: Digest = next
    next = undefined
    const bytes = await read(digest)
    const document = bytes && parseJson(bytes)
    if (bytes === undefined || typeof document !== 'object' || document === null) {
      // The index identifies this manifest even though no node serves it.
      if (depth > 0) parts.push({ digest, kind: 'manifest', sizeBytes: null })
      break
    }
    const { manifests, config, layers } = document as Record<string, unknown>
    if (Array.isArray(manifests)) {
      parts.push({ digest, kind: 'index', sizeBytes: bytes.length })
      next = bestFor(parseEntries(manifests), platform)?.digest
      continue
    }
    const blobs = [config, ...(Array.isArray(layers) ? layers : [])].slice(0, maxParts).map(parseDescriptor)
    if (blobs[0] === undefined) break
    parts.push({ digest, kind: 'manifest', sizeBytes: bytes.length })
    for (const [index, blob] of blobs.entries()) {
      if (blob === undefined || parts.some((part) => part.digest === blob.digest)) continue
      parts.push({ digest: blob.digest, kind: index === 0 ? 'config' : 'layer', sizeBytes: blob.sizeBytes })
    }
  }
  return parts
}
