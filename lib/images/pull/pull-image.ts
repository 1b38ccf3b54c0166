/**
 * A minimal OCI pull client for the local mirror. `starling pull` uses it for diagnosis, and imports use it
 * to fetch lists of references from peers.
 */

import { type Descriptor, parseDescriptor, parseEntries, parseJson } from '../../base/archive/documents.ts'
import { isDigest } from '../../base/core/digest.ts'
import { isIndexMediaType, treeBounds } from '../../base/core/image-tree.ts'
import type { ImageTarget } from '../../base/core/image-writer.ts'
import { maxManifestSizeBytes } from '../../base/core/media-types.ts'
import { bestFor, formatPlatform, type Platform } from '../../base/core/platform.ts'
import { formatReference, type Reference } from '../../base/core/reference.ts'
import { unavailable } from '../copies/download.ts'
import type { MirrorClient } from '../copies/mirror-client.ts'
import { peerContent } from '../copies/peer-content.ts'

export type PieceKind = 'index' | 'manifest' | 'config' | 'layer'

export interface Piece {
  readonly kind: PieceKind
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
  const base = `/v2/${reference.repository}`
  const ns = `?ns=${encodeURIComponent(reference.registry)}`
  const peers = peerContent(mirror, reference, { nextId, patienceMs: 0 })

  async function fetchManifest(target: ImageTarget): Promise<Record<string, unknown>> {
    const { digest, sizeBytes } = target
    const kind = isIndexMediaType(target.mediaType) ? 'index' : 'manifest'
    const what = `the ${kind} ${digest}`
    if (sizeBytes > maxManifestSizeBytes)
      throw unavailable(what, `its ${sizeBytes} bytes exceed the manifest limit of ${maxManifestSizeBytes}`)
    const chunks: Uint8Array[] = []
    const bytes = peers.read('manifests', digest, sizeBytes, what)
    await take({ kind, target }, tee(bytes, chunks))
    const document = parseJson(Buffer.concat(chunks))
    if (typeof document === 'object' && document !== null) return document as Record<string, unknown>
    throw unavailable(what, 'it is not a valid manifest')
  }

  async function visit(target: ImageTarget, depth: number): Promise<void> {
    if (depth > treeBounds.maxDepth)
      throw unavailable(
        `the index ${target.digest}`,
        `indexes are nested more than ${treeBounds.maxDepth} levels deep`,
      )
    const document = await fetchManifest(target)
    if (Array.isArray(document.manifests)) {
      const children = parseEntries(document.manifests)
      await visit(choose(children, platform, target), depth + 1)
      return
    }
    const config = parseDescriptor(document.config)
    const layers = Array.isArray(document.layers) ? document.layers.map(parseDescriptor) : [undefined]
    if (config === undefined || layers.includes(undefined)) {
      throw unavailable(`the manifest ${target.digest}`, 'its config or layers are missing or invalid')
    }
    const seen = new Set<string>()
    for (const [index, blob] of [config, ...layers].entries()) {
      if (blob === undefined || seen.has(blob.digest)) continue
      seen.add(blob.digest)
      const { digest, sizeBytes } = blob
      const kind = index === 0 ? 'config' : 'layer'
      const what = `the ${index === 0 ? 'configuration' : 'layer'} ${digest}`
      await take({ kind, target: blob }, peers.read('blobs', digest, sizeBytes, what))
    }
  }

  const root = await resolve(options, `${base}/manifests/`, ns)
  await visit(root, 0)
  return root
}

/** Resolves a reference to a descriptor through the mirror. */
async function resolve(
  { mirror, reference, platform }: PullImageOptions,
  path: string,
  ns: string,
): Promise<ImageTarget> {
  const what = formatReference(reference)
  const asked = reference.digest ?? reference.tag ?? 'latest'
  const answer = await mirror.ask({ path: `${path}${asked}${ns}`, method: 'HEAD', platform })
  if (!answer.ok) throw unavailable(what, answer.reason)
  answer.body.resume()
  const { 'docker-content-digest': digest = '', 'content-type': mediaType = '' } = answer.headers
  const sizeBytes = Number(answer.headers['content-length'])
  if (typeof digest !== 'string' || !isDigest(digest) || !Number.isSafeInteger(sizeBytes)) {
    throw unavailable(what, 'the mirror returned no valid digest or size')
  }
  return { mediaType, digest, sizeBytes }
}

function choose(children: readonly Descriptor[], platform: Platform, index: ImageTarget): Descriptor {
  const chosen = bestFor(children, platform)
  if (chosen !== undefined) return chosen
  const available = children.flatMap(({ platform: of }) => (of === undefined ? [] : [formatPlatform(of)]))
  throw unavailable(
    `the image for ${formatPlatform(platform)}`,
    `the index ${index.digest} has ${available.length === 0 ? 'no image' : [...new Set(available)].slice(0, 20).join(', ')}`,
  )
}

async function* tee(bytes: AsyncIterable<Uint8Array>, kept: Uint8Array[]): AsyncGenerator<Uint8Array> {
  for await (const chunk of bytes) {
    kept.push(chunk)
    yield chunk
  }
}
