// The walk from an image's root through its indexes to its manifests (OCI image specification).

import type { Digest } from '../core/digest.ts'
import { treeBounds } from '../core/image-tree.ts'
import type { Platform } from '../core/platform.ts'
import type { Descriptor } from './documents.ts'
import { type ManifestFields, manifestFields } from './manifest-fields.ts'
import { type ImagePart, type ManifestEntry, readPullPlan } from './pull-plan.ts'

export type { ImagePart, ManifestEntry }

export type ReadManifest = (digest: Digest) => Promise<Uint8Array | undefined>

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
  const manifest = bytes && manifestFields(bytes)
  yield [root, manifest]
  if (manifest?.entries === undefined || depth === treeBounds.maxDepth) return
  const entries = manifest.entries.flatMap(({ descriptor }) => descriptor ?? [])
  for (const entry of follow(entries, root)) yield* walkManifests(entry, read, follow, depth + 1)
}

/** One platform of an image, in the order of a pull. A layer can occur twice. */
export interface PlatformParts {
  readonly manifests: readonly ImagePart[]
  /** The configuration, and then the layers. Empty if there is a `problem`. */
  readonly blobs: readonly ImagePart[]
  readonly problem?: string
  /** The manifest that `read` lacked. */
  readonly unread?: Digest
}

/**
 * Like `readPullPlan`, for a caller that reads only manifests. It does not check the platform of an entry that declares none.
 * @param read also gets the embedded manifests, so that it can store them
 */
export async function readPlatformParts(
  root: ManifestEntry,
  wanted: Platform | readonly Digest[],
  read: (digest: Digest, entry: ManifestEntry) => Promise<Uint8Array | undefined>,
): Promise<PlatformParts> {
  const plan = await readPullPlan(
    root,
    wanted,
    async (digest, kind, { unread }) =>
      kind === 'manifests' ? read(digest, unread?.entry ?? root) : undefined,
    (bytes) => ({ ...manifestFields(bytes), embedded: undefined }),
  )
  const { manifests, blobs, problem, unread } = plan
  if (unread?.kind !== 'manifests') return { manifests, blobs, ...(problem && { problem }) }
  return { manifests, blobs, problem: `no node serves ${unread.entry.digest}`, unread: unread.entry.digest }
}

export function distinctParts(parts: readonly ImagePart[]): ImagePart[] {
  return [...Map.groupBy(parts, ({ digest }) => digest).values()].flatMap(([first]) => first ?? [])
}

/** This exceeds the layer limit of every runtime. */
const maxParts = 1000

/** Lists each part of a pull once. The list ends at the first manifest that `read` cannot return. */
export async function imageParts(digest: Digest, platform: Platform, read: ReadManifest) {
  const parts = await readPlatformParts({ digest }, platform, (one) => read(one))
  return listParts(parts, parts.unread)
}

/** Lists each part once. @param unread the manifest at which the walk has ended, which is listed last unless it is the root */
export function listParts(
  { manifests, blobs }: Pick<PlatformParts, 'manifests' | 'blobs'>,
  unread: Digest | undefined,
) {
  const parts = distinctParts([...manifests, ...blobs.slice(0, maxParts)])
  // The index identifies this manifest even though no node serves it.
  const absent =
    unread && manifests.length > 0 ? [{ digest: unread, kind: 'manifest', sizeBytes: null } as const] : []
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
