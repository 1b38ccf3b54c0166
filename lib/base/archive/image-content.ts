import type { Digest } from '../core/digest.ts'
import type { ErrorReason } from '../core/error-reason.ts'
import { isIndexMediaType, treeBounds } from '../core/image-tree.ts'
import type { ImageTarget, ImportTransaction, Labels } from '../core/image-writer.ts'
import { isObject } from '../core/is-object.ts'
import { isManifestMediaType, maxManifestSizeBytes } from '../core/media-types.ts'
import { matches, type Platform, readPlatform } from '../core/platform.ts'
import {
  type Descriptor,
  hasUnsupportedDigest,
  isUnsupportedEntry,
  parseDescriptor,
  parseJson,
} from './documents.ts'

type Source = Pick<ImportTransaction, 'sizeOf' | 'readSmall'>

export interface ImageContent {
  /** Every blob, with the labels that protect its children from containerd's garbage collector. */
  readonly blobs: ReadonlyMap<Digest, Labels>
  /** The single-platform images whose blobs are all present. */
  readonly images: readonly PlatformImage[]
}

export interface PlatformImage {
  readonly manifest: ImageTarget
  readonly config: Digest
  /** Undefined if neither the index nor the image configuration specifies a platform. */
  readonly platform: Platform | undefined
}

/** A defect of an image, in one line. The caller adds the image's name and origin. */
export class UnusableImage extends Error {
  readonly reason: ErrorReason

  constructor(reason: ErrorReason, message: string) {
    super(message)
    this.reason = reason
  }
}

/** A blob referenced by a manifest is missing. */
class MissingBlob extends UnusableImage {}

/** Non-distributable layers, as in Windows base images. Containerd downloads them from the URLs in the manifest. */
export const foreignLayer = /\.(?:foreign|nondistributable)\./

/**
 * Collects the blobs to keep for an image. Index entries are skipped if they do not match `platform`, are absent, or
 * lack a blob (as `docker save` writes them). A missing blob of `hostPlatform` is an error, and at least one entry must
 * be complete.
 * @throws UnusableImage
 */
export async function imageContent(
  root: ImageTarget,
  source: Source,
  platform: Platform | 'all',
  hostPlatform: Platform,
): Promise<ImageContent> {
  type Part = { blobs: Map<Digest, Labels>; images: PlatformImage[] }

  async function keep({ blobs }: Part, blob: ImageTarget, labels: Labels): Promise<void> {
    const sizeBytes = await source.sizeOf(blob.digest)
    if (sizeBytes === undefined)
      throw new MissingBlob('missing-blob', `the referenced blob ${blob.digest} is missing`)
    if (sizeBytes !== blob.sizeBytes)
      throw new UnusableImage(
        'size-mismatch',
        `${blob.digest} has ${sizeBytes} bytes, but its descriptor specifies ${blob.sizeBytes}`,
      )
    addBlob(blobs, blob.digest, labels)
  }

  async function visit(node: Descriptor, depth: number): Promise<Part> {
    if (depth > treeBounds.maxDepth) throw new UnusableImage('too-deep', 'its indexes are nested too deeply')
    const document = await readDocument(node, source)
    const part: Part = { blobs: new Map(), images: [] }
    if (Array.isArray(document.manifests)) {
      const { manifests } = document
      const known = manifests.filter((entry) => !isUnsupportedEntry(entry))
      if (known.length === 0 && manifests.length > 0)
        throw new UnusableImage('no-supported-image', `the index ${node.digest} contains no supported image`)
      await keep(part, node, await visitAll(descriptors(known, node.digest), part, depth))
      return part
    }
    const [config] = descriptors([document.config], node.digest)
    const layers = descriptors(document.layers, node.digest)
    if (config === undefined)
      throw new UnusableImage('invalid-manifest', `${node.digest} is not a valid manifest`)
    const labels: Record<string, string> = { 'containerd.io/gc.ref.content.config': config.digest }
    for (const [index, layer] of layers.entries()) {
      labels[`containerd.io/gc.ref.content.l.${index}`] = layer.digest
      const isElsewhere =
        foreignLayer.test(layer.mediaType) && (await source.sizeOf(layer.digest)) === undefined
      if (!isElsewhere) await keep(part, layer, {})
    }
    await keep(part, config, {})
    await keep(part, node, labels)
    const { mediaType, digest, sizeBytes } = node
    part.images.push({
      manifest: { mediaType, digest, sizeBytes },
      config: config.digest,
      platform: node.platform ?? (await configPlatform(config, source)),
    })
    return part
  }

  /** Adds the usable entries of an index to `part`, and returns the index's garbage collection labels. */
  async function visitAll(children: readonly Descriptor[], part: Part, depth: number): Promise<Labels> {
    const labels: Record<string, string> = {}
    let kept = 0
    let missing: MissingBlob | undefined
    for (const [index, child] of children.entries()) {
      labels[`containerd.io/gc.ref.content.m.${index}`] = child.digest
      if (!matches(child.platform, platform) || (await source.sizeOf(child.digest)) === undefined) continue
      if (part.blobs.has(child.digest)) continue
      try {
        const own = await visit(child, depth + 1)
        for (const [digest, ownLabels] of own.blobs) addBlob(part.blobs, digest, ownLabels)
        part.images.push(...own.images)
        kept += 1
      } catch (error) {
        if (!(error instanceof MissingBlob) || matches(child.platform, hostPlatform)) throw error
        missing ??= error
      }
    }
    if (kept === 0 && children.length > 0)
      throw missing ?? new UnusableImage('other-platform', 'it contains none of the requested platforms')
    return labels
  }

  return visit({ ...root, platform: undefined }, 0)
}

async function configPlatform(config: ImageTarget, source: Source): Promise<Platform | undefined> {
  const bytes = config.sizeBytes > maxManifestSizeBytes ? undefined : await source.readSmall(config.digest)
  return bytes && readPlatform(parseJson(bytes))
}

function addBlob(blobs: Map<Digest, Labels>, digest: Digest, labels: Labels): void {
  if (blobs.size >= treeBounds.maxDigests) throw new UnusableImage('too-many', 'an image has too many blobs')
  blobs.set(digest, { ...blobs.get(digest), ...labels })
}

async function readDocument(node: Descriptor, source: Source): Promise<Record<string, unknown>> {
  if (node.sizeBytes > maxManifestSizeBytes)
    throw new UnusableImage('too-large', `${node.digest} is too large for a manifest`)
  const bytes = await source.readSmall(node.digest)
  if (bytes === undefined)
    throw new UnusableImage('missing-blob', `the referenced manifest ${node.digest} is missing`)
  const document = parseJson(bytes)
  if (!isObject(document) || !(isManifestMediaType(node.mediaType) || isIndexMediaType(node.mediaType)))
    throw new UnusableImage('invalid-manifest', `${node.digest} is not a valid manifest`)
  return document
}

function descriptors(value: unknown, of: Digest): Descriptor[] {
  if (!Array.isArray(value)) throw new UnusableImage('invalid-manifest', `${of} is not a valid manifest`)
  return value.map((entry) => {
    const descriptor = parseDescriptor(entry)
    if (hasUnsupportedDigest(entry))
      throw new MissingBlob(
        'unsupported-digest',
        `${of} references a blob with a digest algorithm other than sha256`,
      )
    if (descriptor === undefined)
      throw new UnusableImage('invalid-descriptor', `${of} contains an invalid descriptor`)
    return descriptor
  })
}
