import { parseDescriptor, parseJson } from '../../base/archive/documents.ts'
import type { Digest } from '../../base/core/digest.ts'
import { isObject } from '../../base/core/is-object.ts'

/** Identifies an image across manifests. An archive of an image has other layer digests than the registry's copy. */
export interface ImageIdentity {
  /** The image ID (OCI image specification, "ImageID"), or the manifest's digest if the config does not determine the layers. */
  readonly id: Digest
  /** The size of the layers in this manifest. */
  readonly sizeBytes: number
  /** The config's creation time since 1970, or 0. */
  readonly createdSeconds: number
}

/** Returns undefined if the manifest or its config is currently unavailable. */
export async function readIdentity(
  manifest: Digest,
  read: (digest: Digest, kind: 'manifests' | 'blobs') => Promise<Uint8Array | undefined>,
): Promise<ImageIdentity | undefined> {
  const readObject = async (...blob: Parameters<typeof read>) => {
    const bytes = await read(...blob)
    const value = bytes && parseJson(bytes)
    return bytes && (isObject(value) ? value : {})
  }
  const document = await readObject(manifest, 'manifests')
  if (document === undefined) return undefined
  const layers: unknown[] = Array.isArray(document.layers) ? document.layers : []
  const sizeBytes = layers.reduce<number>((sum, layer) => sum + (parseDescriptor(layer)?.sizeBytes ?? 0), 0)
  const id = parseDescriptor(document.config)?.digest
  if (id === undefined) return { id: manifest, sizeBytes, createdSeconds: 0 }
  const config = await readObject(id, 'blobs')
  if (config === undefined) return undefined
  const createdSeconds = Math.max(0, Date.parse(String(config.created)) / 1000 || 0)
  // Unrelated artifacts share one empty config.
  const diffIds = isObject(config.rootfs) ? config.rootfs.diff_ids : undefined
  return {
    id: Array.isArray(diffIds) && diffIds.length === layers.length ? id : manifest,
    sizeBytes,
    createdSeconds,
  }
}
