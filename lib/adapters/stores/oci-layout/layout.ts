import { constants } from 'node:fs'
import { open, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { StoreImage } from '../../../base/core/content-store.ts'
import { isDigest } from '../../../base/core/digest.ts'
import { StarlingError, systemErrorCode } from '../../../base/core/errors.ts'
import { imageLabels, isFromArchive } from '../../../base/core/image-labels.ts'
import type { Labels } from '../../../base/core/image-writer.ts'
import { isObject } from '../../../base/core/is-object.ts'
import { keptCopyOf } from '../../../base/core/kept-image.ts'
import { tryParseReference } from '../../../base/core/reference.ts'
import { keptStoreImage, layoutNamespace } from '../../../base/core/store-view.ts'

/** Annotations that hold an image's name. The OCI annotation is used only if it includes a registry host. */
export const nameAnnotations = {
  containerd: 'io.containerd.image.name',
  oci: 'org.opencontainers.image.ref.name',
} as const

export const layoutBounds = {
  maxIndexBytes: 16 * 2 ** 20,
  maxImages: 100_000,
  maxBlobs: 500_000,
  maxLayoutFileBytes: 4096,
} as const

/** The images in index.json, and the number of unusable entries. */
export interface LayoutIndex {
  readonly images: readonly StoreImage[]
  readonly skipped: number
  /** True if images beyond `maxImages` were dropped. */
  readonly truncated: boolean
}

/**
 * Reads the version from the `oci-layout` file (OCI image specification, "Image Layout").
 * @throws StarlingError STORE_UNAVAILABLE if the file is unreadable, STORE_INVALID if the version is not 1.x
 */
export async function readLayoutVersion(path: string): Promise<string> {
  const file = join(path, 'oci-layout')
  const text = await readBounded(file, layoutBounds.maxLayoutFileBytes)
  const version = (parseJson(text, file) as { imageLayoutVersion?: unknown } | null)?.imageLayoutVersion
  if (typeof version === 'string' && /^1\.\d{1,5}\.\d{1,5}$/.test(version)) return version
  throw new StarlingError('STORE_INVALID', `${file} does not specify image layout version 1`)
}

/**
 * @throws StarlingError STORE_UNAVAILABLE if index.json is unreadable, STORE_INVALID if it is malformed or too large
 */
export async function readIndex(path: string): Promise<LayoutIndex> {
  const file = join(path, 'index.json')
  const document = parseJson(await readBounded(file, layoutBounds.maxIndexBytes), file)
  const entries = (document as { manifests?: unknown } | null)?.manifests
  if (!Array.isArray(entries)) throw new StarlingError('STORE_INVALID', `${file} has no list of manifests`)
  const images = new Map<string, StoreImage>()
  let skipped = 0
  for (const entry of entries) {
    const image = imageOf(entry)
    if (image === undefined) skipped += 1
    else if (images.size < layoutBounds.maxImages || images.has(image.name)) images.set(image.name, image)
    else return { images: [...images.values()], skipped, truncated: true }
  }
  return { images: [...images.values()], skipped, truncated: false }
}

/** Returns a fingerprint that changes whenever index.json is replaced or modified. */
export async function indexStamp(path: string): Promise<string> {
  try {
    const { ino, size, mtimeNs } = await stat(join(path, 'index.json'), { bigint: true })
    return `${ino} ${size} ${mtimeNs}`
  } catch (error) {
    return systemErrorCode(error) ?? 'unknown'
  }
}

function imageOf(entry: unknown): StoreImage | undefined {
  const { digest, annotations } = (entry ?? {}) as { digest?: unknown; annotations?: unknown }
  const name = nameOf(annotations)
  if (!isDigest(digest) || name === undefined) return undefined
  const kept = keptCopyOf(annotations as Labels)
  if (kept?.digest === digest) return keptStoreImage(layoutNamespace, name, kept)
  // A layout has no source labels, so only the image's labels show that Starling has copied it from a peer.
  const labels = annotations as Labels
  const isCopy = imageLabels.managed in labels && !isFromArchive(labels)
  return {
    namespace: layoutNamespace,
    name,
    target: digest,
    ...(isCopy && { pulled: true }),
    ...(isFromArchive(labels) && { importer: 'starling' }),
  }
}

/** Returns the full image name from an entry's annotations, or undefined if it has no valid one. */
export function nameOf(annotations: unknown): string | undefined {
  if (!isObject(annotations)) return undefined
  const full = annotations[nameAnnotations.containerd]
  if (typeof full === 'string') return tryParseReference(full) === undefined ? undefined : full
  const name = annotations[nameAnnotations.oci]
  if (typeof name !== 'string') return undefined
  const host = name.slice(0, Math.max(0, name.indexOf('/')))
  const hasHost = host === 'localhost' || /[.:]/.test(host)
  return hasHost && tryParseReference(name) !== undefined ? name : undefined
}

export function parseJson(text: string, file: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    throw new StarlingError('STORE_INVALID', `${file} is not JSON, or is only partly written`)
  }
}

/** Reads a text file of at most `maxBytes`. */
async function readBounded(file: string, maxBytes: number): Promise<string> {
  try {
    await using handle = await open(file, constants.O_RDONLY | constants.O_NONBLOCK)
    const stats = await handle.stat()
    if (!stats.isFile()) throw new StarlingError('STORE_INVALID', `${file} is not a file`)
    if (stats.size > maxBytes)
      throw new StarlingError('STORE_INVALID', `${file} is larger than ${maxBytes} bytes`)
    return await handle.readFile('utf8')
  } catch (error) {
    if (error instanceof StarlingError) throw error
    const code = systemErrorCode(error) ?? String(error)
    const what =
      code === 'ENOENT' ? 'does not exist' : code === 'EACCES' ? 'cannot be read: permission denied' : code
    throw new StarlingError('STORE_UNAVAILABLE', `${file} ${what}`, { cause: error })
  }
}
