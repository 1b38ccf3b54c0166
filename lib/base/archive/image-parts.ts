// The walk from an image's root through its indexes to its manifests (OCI image specification).

import type { Digest } from '../core/digest.ts'
import { isIndexMediaType, treeBounds } from '../core/image-tree.ts'
import { parseManifest } from '../core/manifest.ts'
import { bestFor, formatPlatform, type Platform } from '../core/platform.ts'
import { type Descriptor, parseDescriptor, parseEntries, parseJson } from './documents.ts'

export type ReadManifest = (digest: Digest) => Promise<Uint8Array | undefined>

interface ManifestFields {
  /** Undefined if containerd would reject the document. */
  readonly mediaType: string | undefined
  readonly sizeBytes: number
  /** Defined for an index. */
  readonly entries: readonly Descriptor[] | undefined
  /** The configuration, and then the layers. */
  readonly blobs: readonly Descriptor[]
}

function manifestOf(bytes: Uint8Array): ManifestFields {
  const { manifests, config, layers } = (parseJson(bytes) ?? {}) as Record<string, unknown>
  const entries = Array.isArray(manifests) ? parseEntries(manifests) : undefined
  const listed = entries ? [] : [config].concat(layers)
  const blobs = listed.flatMap((blob) => parseDescriptor(blob) ?? [])
  const type = parseManifest(bytes)?.mediaType
  const isValid = blobs.length === listed.length && isIndexMediaType(type ?? '') === (entries !== undefined)
  return { mediaType: isValid ? type : undefined, sizeBytes: bytes.length, entries, blobs }
}

/**
 * Yields each entry with its document, or with undefined if `read` lacks it. It skips the entries beyond the limit on nesting.
 * @param follow selects the entries of an index that are read next
 */
export async function* walkManifests<Entry>(
  root: Entry,
  read: (entry: Entry) => Promise<Uint8Array | undefined>,
  follow: (entries: readonly Descriptor[], index: Entry) => readonly Entry[],
  depth = 0,
): AsyncGenerator<[Entry, ManifestFields | undefined]> {
  const bytes = await read(root)
  const manifest = bytes && manifestOf(bytes)
  yield [root, manifest]
  if (manifest?.entries === undefined || depth === treeBounds.maxDepth) return
  for (const entry of follow(manifest.entries, root)) yield* walkManifests(entry, read, follow, depth + 1)
}

/** A manifest or blob of an image. */
export interface ImagePart extends Descriptor {
  readonly kind: 'index' | 'manifest' | 'config' | 'layer'
}

/** An index describes its entries, whereas the root may have only a digest. */
export type ManifestEntry = Pick<Descriptor, 'digest'> & Partial<Descriptor>

/** One platform of an image, in the order of a pull. A layer can occur twice. */
export interface PlatformParts {
  readonly manifests: readonly ImagePart[]
  /** The configuration, and then the layers. Empty if there is a `problem`. */
  readonly blobs: readonly ImagePart[]
  readonly problem?: string
  /** The manifest that `read` lacked. */
  readonly unread?: Digest
}

/** @param wanted a platform, or the digests of the entries that lead to one */
export async function readPlatformParts(
  root: ManifestEntry,
  wanted: Platform | readonly Digest[],
  read: (digest: Digest, entry: ManifestEntry) => Promise<Uint8Array | undefined>,
): Promise<PlatformParts> {
  const manifests: ImagePart[] = []
  const failed = (problem: string) => ({ manifests, blobs: [], problem })
  let problem = `its indexes are nested more than ${treeBounds.maxDepth} levels deep`
  function follow(entries: readonly Descriptor[]): ManifestEntry[] {
    const chosen =
      'os' in wanted
        ? bestFor(entries, wanted)
        : entries.find(({ digest }) => digest === wanted[manifests.length - 1])
    if (chosen !== undefined) return [chosen]
    const platforms = new Set(entries.flatMap(({ platform }) => (platform ? formatPlatform(platform) : [])))
    problem = `the index ${manifests.at(-1)?.digest} has ${[...platforms].slice(0, 20).join(', ') || 'no image'}`
    return []
  }
  for await (const [{ digest, platform }, found] of walkManifests(
    root,
    (one) => read(one.digest, one),
    follow,
  )) {
    if (found === undefined) return { ...failed(`no node serves ${digest}`), unread: digest }
    const { mediaType, sizeBytes, entries, blobs } = found
    if (mediaType === undefined || blobs.length > treeBounds.maxDigests)
      return failed(`${digest} is not a valid manifest`)
    manifests.push({ kind: entries ? 'index' : 'manifest', mediaType, digest, sizeBytes, platform })
    if (!entries)
      return { manifests, blobs: blobs.map((blob, at) => ({ kind: at === 0 ? 'config' : 'layer', ...blob })) }
  }
  return failed(problem)
}

export function distinctParts(parts: readonly ImagePart[]): ImagePart[] {
  return [...Map.groupBy(parts, ({ digest }) => digest).values()].flatMap(([first]) => first ?? [])
}

/** This exceeds the layer limit of every runtime. */
const maxParts = 1000

/** Lists each part of a pull once. The list ends at the first manifest that `read` cannot return. */
export async function imageParts(digest: Digest, platform: Platform, read: ReadManifest) {
  const { manifests, blobs, unread } = await readPlatformParts({ digest }, platform, (one) => read(one))
  const parts = distinctParts([...manifests, ...blobs.slice(0, maxParts)])
  // The index identifies this manifest even though no node serves it.
  const absent =
    unread && unread !== digest ? [{ digest: unread, kind: 'manifest', sizeBytes: null } as const] : []
  return [...parts.map(({ digest, kind, sizeBytes }) => ({ digest, kind, sizeBytes })), ...absent]
}

/** The digest of the configuration that a platform runs, by which CRI identifies an image. Undefined if `read` lacks a manifest. */
export async function imageIdOf(
  root: Digest,
  platform: Platform,
  read: ReadManifest,
): Promise<Digest | undefined> {
  return (await readPlatformParts({ digest: root }, platform, (digest) => read(digest))).blobs[0]?.digest
}
