/**
 * A minimal OCI pull client for the local mirror. `starling pull` uses it for diagnosis, and imports use it
 * to fetch lists of references from peers.
 */

import {
  distinctParts,
  type ImagePart,
  type ManifestEntry,
  readPlatformParts,
} from '../../base/archive/image-parts.ts'
import type { Digest } from '../../base/core/digest.ts'
import { isIndexMediaType } from '../../base/core/image-tree.ts'
import type { ImageTarget } from '../../base/core/image-writer.ts'
import { maxManifestSizeBytes } from '../../base/core/media-types.ts'
import { formatPlatform, type Platform } from '../../base/core/platform.ts'
import type { Reference } from '../../base/core/reference.ts'
import { unavailable } from '../copies/download.ts'
import type { MirrorClient } from '../copies/mirror-client.ts'
import { peerContent } from '../copies/peer-content.ts'

export interface Piece {
  readonly kind: ImagePart['kind']
  readonly target: ImageTarget
}

export interface PullImageOptions {
  readonly mirror: Pick<MirrorClient, 'ask'>
  readonly reference: Reference
  readonly platform: Platform
  /** Must consume all bytes of the piece, because the digest is verified at the end. */
  readonly take: (piece: Piece, bytes: AsyncIterable<Uint8Array>) => Promise<void>
  /** Generates an ID for each GET request. */
  readonly nextId?: () => string
}

/**
 * Pulls an image from the local mirror in containerd's order: resolve the reference with HEAD, fetch the
 * index and the platform's manifest, then fetch the config and layers.
 * @throws StarlingError NOT_FOUND or PEER_UNREACHABLE, and any error from `take`
 */
export async function pullImage(options: PullImageOptions): Promise<ImageTarget> {
  const { mirror, reference, platform, take, nextId } = options
  const peers = peerContent(mirror, reference, { nextId, patienceMs: 0 })

  async function fetchManifest(digest: Digest, { mediaType = '', sizeBytes = 0 }: ManifestEntry) {
    const target = { mediaType, digest, sizeBytes }
    const kind = isIndexMediaType(target.mediaType) ? 'index' : 'manifest'
    const what = `the ${kind} ${digest}`
    if (sizeBytes > maxManifestSizeBytes)
      throw unavailable(what, `its ${sizeBytes} bytes exceed the manifest limit of ${maxManifestSizeBytes}`)
    const chunks: Uint8Array[] = []
    const bytes = peers.read('manifests', digest, sizeBytes, what)
    await take({ kind, target }, tee(bytes, chunks))
    return Buffer.concat(chunks)
  }

  const root = await peers.resolve(reference, platform)
  const { blobs, problem } = await readPlatformParts(root, platform, fetchManifest)
  if (problem !== undefined) throw unavailable(`the image for ${formatPlatform(platform)}`, problem)
  for (const { kind, ...target } of distinctParts(blobs)) {
    const what = `the ${kind === 'config' ? 'configuration' : kind} ${target.digest}`
    await take({ kind, target }, peers.read('blobs', target.digest, target.sizeBytes, what))
  }
  return root
}

async function* tee(bytes: AsyncIterable<Uint8Array>, kept: Uint8Array[]): AsyncGenerator<Uint8Array> {
  for await (const chunk of bytes) {
    kept.push(chunk)
    yield chunk
  }
}
