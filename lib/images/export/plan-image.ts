import { Readable } from 'node:stream'
import { foreignLayer } from '../../base/archive/image-content.ts'
import { fitOf, readPullPlan } from '../../base/archive/pull-plan.ts'
import type { ArchiveImage } from '../../base/archive/write-archive.ts'
import { readAtMost } from '../../base/core/bounded.ts'
import type { Digest } from '../../base/core/digest.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { isIndexMediaType } from '../../base/core/image-tree.ts'
import { maxManifestSizeBytes } from '../../base/core/media-types.ts'
import { formatPlatform, type Platform } from '../../base/core/platform.ts'
import type { PeerContent } from '../copies/peer-content.ts'
import { locateBlob } from '../copies/sources.ts'

export function cannotExport(name: string, reason: string): StarlingError {
  return new StarlingError('NOT_FOUND', `cannot export ${name}: ${reason}`, {
    hint: 'check the name and --platform, or export it on a node that has the complete image',
  })
}

export interface ExportedBuild {
  readonly name: string
  readonly digest: Digest
  /** A pull on that platform gets this build, so it may be a foreign image for an image volume or an emulator. */
  readonly isPulled?: boolean
}

/**
 * Lists the blobs that containerd needs to run an image on a platform, and checks that each is available. An index stays unchanged,
 * although its other platforms are omitted, so that the image keeps its digest.
 * @param sources in order of preference
 * @throws StarlingError NOT_FOUND, and the errors of the sources
 */
export async function planImage(
  { name, digest: rootDigest, isPulled }: ExportedBuild,
  platform: Platform,
  sources: readonly PeerContent[],
): Promise<ArchiveImage> {
  const wanted = formatPlatform(platform)
  const readers = new Map<Digest, () => AsyncIterable<Uint8Array>>()

  async function locate(kind: 'manifests' | 'blobs', digest: Digest, sizeBytes?: number): Promise<void> {
    const reader = readers.get(digest) ?? (await locateBlob({ kind, digest, sizeBytes }, sources))
    if (reader !== undefined) readers.set(digest, reader)
  }
  function readerOf(digest: Digest) {
    const reader = readers.get(digest)
    if (reader === undefined) throw cannotExport(name, `no node serves ${digest}, which ${wanted} needs`)
    return reader
  }

  const plan = await readPullPlan({ digest: rootDigest }, platform, async (digest, kind, { unread }) => {
    await locate(kind, digest, kind === 'blobs' ? unread?.entry.sizeBytes : undefined)
    return (await readAtMost(readerOf(digest)(), maxManifestSizeBytes)) ?? new Uint8Array()
  })
  const { manifests, blobs: parts, embedded, problem, platform: actual } = plan
  const [[root], [config, ...layers]] = [manifests, parts]
  if (root === undefined || config === undefined)
    throw cannotExport(name, `it has no image for ${wanted}: ${problem}`)
  if (actual !== undefined && fitOf(actual, platform) === 'foreign' && !isPulled)
    throw cannotExport(name, `it is for ${formatPlatform(actual)}, not for ${wanted}`)
  for (const [digest, data] of embedded) readers.set(digest, () => Readable.from([data]))
  for (const part of parts) await locate('blobs', part.digest, part.sizeBytes)
  const stored = layers.filter((layer) => readers.has(layer.digest) || !foreignLayer.test(layer.mediaType))
  const blobs = [...manifests, config, ...stored]
  for (const blob of blobs) readerOf(blob.digest)
  return { name, platform: actual, root, config, layers, blobs, read: (blob) => readerOf(blob.digest)() }
}

/** Replaces a planned image's indexes with its platform's manifest, for a loader that needs every platform of an index. */
export function withoutIndex(image: ArchiveImage): ArchiveImage {
  const blobs = image.blobs.filter(({ mediaType }) => !isIndexMediaType(mediaType))
  return { ...image, root: blobs[0] ?? image.root, blobs }
}
