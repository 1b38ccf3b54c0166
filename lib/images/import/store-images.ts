import { imageContent } from '../../base/archive/image-content.ts'
import type { NamedDigest } from '../../base/archive/plan-images.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import { imageLabels, sourceLabel } from '../../base/core/image-labels.ts'
import type { ImageWriter, LabelledImage } from '../../base/core/image-writer.ts'
import { pluginSource } from '../../base/core/import-record.ts'
import { mediaTypes } from '../../base/core/media-types.ts'
import type { Platform } from '../../base/core/platform.ts'
import { parseStoredName } from '../../base/core/reference.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { withWriter } from '../copies/writer.ts'

/** An image in the local store, with its import and pin status. */
export interface StoreImageView {
  readonly name: string
  readonly digest: string
  readonly pinned: boolean
  /** The archive that provided the image. */
  readonly importedFrom: string | null
  /** True if the image was unpinned because its archive was removed. */
  readonly orphaned: boolean
  /** A one-line description of the missing content, or null if the image is complete. */
  readonly missing: string | null
}

/**
 * Lists local images, excluding CRI's `sha256:…` aliases.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function storeImages(store: NodeConfig['store']): Promise<readonly StoreImageView[]> {
  return withWriter(store, async (writer) => {
    const views: StoreImageView[] = []
    const images = await writer.images()
    const separatePins = images.filter(
      ({ labels }) =>
        [imageLabels.pinnedUntil, imageLabels.importRecord, imageLabels.podPin].some(
          (key) => key in labels,
        ) && imageLabels.pinned in labels,
    )
    for (const image of images) {
      if (parseStoredName(image.name) === undefined || imageLabels.importRecord in image.labels) continue
      const { name, target: digest, labels } = image
      const importedFrom = labels[imageLabels.importedFrom] ?? null
      const content = await contentOf(image, writer)
      views.push({
        name,
        digest,
        pinned:
          labels[imageLabels.pinned] === 'pinned' || separatePins.some(({ target }) => target === digest),
        importedFrom,
        orphaned:
          importedFrom !== null && importedFrom !== pluginSource && labels[imageLabels.ownPin] === undefined,
        missing: typeof content === 'string' ? content : null,
      })
    }
    return views.sort((a, b) => (a.name < b.name ? -1 : 1))
  })
}

/**
 * Adds the distribution source and CRI labels that a pull would set to images loaded by `ctr` or `nerdctl`.
 * @returns the names of the updated images
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function fixLabels(store: NodeConfig['store']): Promise<readonly string[]> {
  return withWriter(store, async (writer) => {
    const fixed: string[] = []
    for (const image of await writer.images()) {
      const reference = parseStoredName(image.name)
      if (reference === undefined || image.labels[imageLabels.managed] === 'managed') continue
      const content = await contentOf(image, writer)
      if (typeof content === 'string') continue
      const [key, repository] = sourceLabel(reference)
      for (const digest of content.blobs.keys()) await writer.labelBlob(digest, { [key]: repository })
      if (await writer.labelImage(image.name, { [imageLabels.managed]: 'managed' })) fixed.push(image.name)
    }
    return fixed.sort()
  })
}

/**
 * Returns the names of the imported images that the store no longer has. A name that now points to another image is not
 * missing.
 * @param platform if given, an image also counts as missing if it lacks a blob for this platform
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function missingImages(
  store: NodeConfig['store'],
  imported: readonly NamedDigest[],
  platform?: Platform | 'all',
): Promise<Set<string>> {
  return withWriter(store, async (writer) => {
    const stored = new Map((await writer.images()).map((image) => [image.name, image]))
    const missing = new Set<string>()
    for (const { name, digest } of imported) {
      const image = stored.get(name)
      const isChecked = platform !== undefined && image?.target === digest
      if (
        image === undefined ||
        (isChecked && typeof (await contentOf(image, writer, platform)) === 'string')
      )
        missing.add(name)
    }
    return missing
  })
}

/** Returns the image's content, or an error message if it is incomplete. */
async function contentOf(image: LabelledImage, writer: ImageWriter, platform: Platform | 'all' = 'all') {
  const sizeBytes = await writer.sizeOf(image.target)
  if (sizeBytes === undefined) return `${image.target} is missing`
  const target = { mediaType: mediaTypes.ociManifest, digest: image.target, sizeBytes }
  try {
    return await imageContent(target, writer, platform, hostPlatform())
  } catch (error) {
    if (error instanceof StarlingError) throw error
    return describeError(error)
  }
}
