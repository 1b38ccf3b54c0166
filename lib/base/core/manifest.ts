import { type Digest, isDigest } from './digest.ts'
import { ignoreErrors } from './errors.ts'
import { isObject } from './is-object.ts'
import { isManifestMediaType, maxManifestSizeBytes, mediaTypes } from './media-types.ts'

/** The parts of a manifest or index that a mirror needs. */
export interface ParsedManifest {
  readonly mediaType: string
  /** Digests that it names, in order: config and layers of a manifest, manifests of an index. */
  readonly children: readonly Digest[]
  /** The declared sizes of the children, in the same order. An invalid size is NaN. */
  readonly childSizes?: readonly number[]
}

function childrenOf(list: readonly unknown[]): Required<Omit<ParsedManifest, 'mediaType'>> {
  const children: Digest[] = []
  const childSizes: number[] = []
  for (const entry of list) {
    const { digest, size } = (entry ?? {}) as { digest?: unknown; size?: unknown }
    if (!isDigest(digest)) continue
    children.push(digest)
    childSizes.push(Number.isSafeInteger(size) ? (size as number) : Number.NaN)
  }
  return { children, childSizes }
}

/** Parses an OCI or Docker schema 2 manifest or index. Returns undefined for any other data. */
export function parseManifest(bytes: Uint8Array): ParsedManifest | undefined {
  if (bytes.length === 0 || bytes.length > maxManifestSizeBytes || bytes[0] !== 0x7b) return undefined
  const document: unknown = ignoreErrors(() =>
    JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes)),
  )
  if (!isObject(document)) return undefined
  const declared =
    typeof document.mediaType === 'string' && isManifestMediaType(document.mediaType)
      ? document.mediaType
      : undefined
  if (Array.isArray(document.manifests)) {
    return { mediaType: declared ?? mediaTypes.ociIndex, ...childrenOf(document.manifests) }
  }
  if (Array.isArray(document.layers) && document.config !== undefined) {
    return {
      mediaType: declared ?? mediaTypes.ociManifest,
      ...childrenOf([document.config, ...(document.layers as unknown[])]),
    }
  }
  return undefined
}

/** A verified manifest or configuration, and the name of the peer that has served it. */
export interface FetchedContent {
  readonly bytes: Uint8Array
  readonly peer: string
}
