import type { ImageTarget } from '../core/image-writer.ts'
import { mediaTypes } from '../core/media-types.ts'
import { bestFor, formatPlatform, type Platform } from '../core/platform.ts'
import { encodeJson, formatDescriptor } from './documents.ts'
import type { PlatformImage } from './image-content.ts'

/** The content of one image name in one archive. */
export interface NamedContent {
  readonly target: ImageTarget
  readonly images: readonly PlatformImage[]
}

/**
 * Merges the images that several archives (oldest first) have under one name, keeping the newest for each platform.
 * Returns the newest target if it covers all platforms, and otherwise the bytes of a deterministic index. A single
 * image that `host` cannot run is also wrapped in an index, because containerd would otherwise use it for local pods.
 */
export function joinPlatforms(contents: readonly NamedContent[], host: Platform): ImageTarget | Uint8Array {
  const newest = contents.at(-1)
  if (newest === undefined) throw new TypeError('there is nothing to join')
  if (newest.images.some(({ platform }) => platform === undefined)) return newest.target
  const joined = new Map<string, { manifest: ImageTarget; platform: Platform }>()
  for (const { images } of contents) {
    // Within an index, the first entry for a platform wins, as in containerd.
    for (const { manifest, platform } of images.toReversed()) {
      if (platform !== undefined && platform.os !== 'unknown')
        joined.set(keyOf(platform), { manifest, platform })
    }
  }
  const own = new Set(newest.images.map(({ manifest }) => manifest.digest))
  const chosen = [...joined.values()]
  const isComplete = chosen.every(({ manifest }) => own.has(manifest.digest))
  const isSingle = own.has(newest.target.digest)
  if (isComplete && (!isSingle || bestFor(chosen, host) !== undefined)) return newest.target
  return indexOf([...joined].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, image]) => image))
}

function keyOf(platform: Platform): string {
  return `${formatPlatform(platform)} ${platform.osVersion ?? ''}`
}

function indexOf(
  images: readonly { readonly manifest: ImageTarget; readonly platform: Platform }[],
): Uint8Array {
  return encodeJson({
    schemaVersion: 2,
    mediaType: mediaTypes.ociIndex,
    manifests: images.map(({ manifest, platform: { os, architecture, variant, osVersion } }) => ({
      ...formatDescriptor(manifest),
      platform: { architecture, os, 'os.version': osVersion, variant },
    })),
  })
}
