import type { StoreBlob } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { isIndexMediaType, type TreeNode } from '../../../base/core/image-tree.ts'
import { parseManifest } from '../../../base/core/manifest.ts'
import { maxManifestSizeBytes } from '../../../base/core/media-types.ts'
import { sharedText } from '../../../base/core/shared-list.ts'
import { matchesDigest, readSmallFile } from '../content-folder.ts'
import { type ContainerdClient, isNotFound, toUnavailable } from './client.ts'
import { fileDigestOf, type SessionContext } from './context.ts'

/**
 * Parses a manifest or index into a tree node. Returns undefined if the blob is missing or corrupt, and so must not be
 * advertised.
 */
export async function manifestNode(context: SessionContext, blob: StoreBlob): Promise<TreeNode | undefined> {
  let parsed = context.manifests.get(blob.digest)
  if (parsed === undefined && blob.sizeBytes <= maxManifestSizeBytes) {
    const file = await readManifest(context, fileDigestOf(context, blob))
    const bytes = blob.isMasked ? file?.subarray(0, blob.sizeBytes) : file
    if (bytes === undefined) return undefined
    if (!matchesDigest(bytes, blob.digest)) {
      context.log.warn({ digest: blob.digest }, 'a manifest does not match its digest and is not shared')
      context.metrics.count('starling_store_skipped_total', { reason: 'wrong-digest' })
      return undefined
    }
    const { mediaType, children = [] } = parseManifest(bytes) ?? {}
    parsed = mediaType === undefined ? 'other' : { mediaType, children: children.map(sharedText) }
    context.manifests.set(blob.digest, parsed)
  }
  if (parsed === undefined || parsed === 'other') return { blob, index: false }
  return { blob: { ...blob, children: parsed.children }, index: isIndexMediaType(parsed.mediaType) }
}

async function readManifest(context: SessionContext, digest: Digest): Promise<Uint8Array | undefined> {
  if (context.contentPath !== undefined) return readSmallFile(context.contentPath, digest)
  for (const namespace of context.namespaces) {
    const bytes = await readSmallBlob(context.client, namespace, digest)
    if (bytes !== undefined) return bytes
  }
  return undefined
}

const readTimeoutMs = 10_000

/** Reads a blob of up to 4 MiB over gRPC. Returns undefined if it is missing or larger. */
export async function readSmallBlob(
  client: ContainerdClient,
  namespace: string,
  digest: Digest,
): Promise<Uint8Array | undefined> {
  const stream = client.read(namespace, digest, 0)
  const timer = setTimeout(() => stream.cancel(), readTimeoutMs)
  const pieces: Uint8Array[] = []
  let size = 0
  try {
    for await (const message of stream) {
      const { data } = message as { data: Uint8Array }
      size += data.length
      if (size > maxManifestSizeBytes) return undefined
      pieces.push(data)
    }
    return Buffer.concat(pieces)
  } catch (error) {
    if (isNotFound(error)) return undefined
    throw toUnavailable(error)
  } finally {
    clearTimeout(timer)
    stream.cancel()
  }
}
