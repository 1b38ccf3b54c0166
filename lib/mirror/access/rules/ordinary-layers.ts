import { type Digest, isDigest } from '../../../base/core/digest.ts'
import { hasExternalUrls } from '../../../base/core/external-urls.ts'
import { isIndexMediaType } from '../../../base/core/image-tree.ts'
import { isObject } from '../../../base/core/is-object.ts'
import { parseManifest } from '../../../base/core/manifest.ts'

/** Excludes the non-distributable and foreign types, whose presence a registry does not check. */
const layerType = /^application\/vnd\.(?:oci\.image\.layer\.v1|docker\.image\.rootfs\.diff)\.tar\b/
const decisiveKeys = ['mediaType', 'config', 'layers', 'manifests', 'digest']

/** Go's JSON decoder ignores the case of keys, so the registry may have validated other values than Starling reads. */
function isUnambiguous(value: unknown): value is Record<string, unknown> {
  const isVariant = (key: string) =>
    decisiveKeys.some((known) => key !== known && key.toUpperCase() === known.toUpperCase())
  return isObject(value) && !Object.keys(value).some(isVariant)
}

/** Whether a registry and containerd can take the data only for an index, whose manifests the registry has validated. */
export function isPlainIndex(bytes: Uint8Array): boolean {
  if (!isIndexMediaType(parseManifest(bytes)?.mediaType ?? '')) return false
  const document: unknown = JSON.parse(new TextDecoder().decode(bytes))
  return isUnambiguous(document) && !('layers' in document || 'config' in document)
}

/**
 * Lists the configuration and the layers of an image manifest, and marks each ordinary layer: one that a validating registry
 * requires in the manifest's repository. The result is empty for an index or any other data.
 */
export function listedBlobs(bytes: Uint8Array): ReadonlyMap<Digest, 'layer' | 'other'> {
  const parsed = parseManifest(bytes)
  if (parsed === undefined || isIndexMediaType(parsed.mediaType)) return new Map()
  const listed = new Map<Digest, 'layer' | 'other'>(parsed.children.map((digest) => [digest, 'other']))
  const document: unknown = JSON.parse(new TextDecoder().decode(bytes))
  if (!isUnambiguous(document) || 'manifests' in document || hasExternalUrls(bytes)) return listed
  for (const { mediaType, digest } of (document.layers as unknown[]).filter(isUnambiguous)) {
    const isOrdinary = typeof mediaType === 'string' && layerType.test(mediaType)
    if (isOrdinary && typeof digest === 'string' && isDigest(digest) && digest !== parsed.children[0])
      listed.set(digest, 'layer')
  }
  return listed
}
