// Reads the blobs of builds from their manifests, which an entry does not list.

import type { Descriptor } from '../../../base/archive/documents.ts'
import { foreignLayer } from '../../../base/archive/image-content.ts'
import { type ReadManifest, walkManifests } from '../../../base/archive/image-parts.ts'
import { type Build, keyOf, platformsOf } from '../../../base/archive/import-entries.ts'
import { forEachBounded } from '../../../base/core/bounded.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { treeBounds } from '../../../base/core/image-tree.ts'
import type { Clock } from '../../../base/core/ports.ts'
import type { BuildBlob } from '../desired/space.ts'

const concurrency = 4
const retryMs = 5000

export interface BuildContent {
  /** Each blob once, the root first. */
  readonly blobs: readonly BuildBlob[]
  /** The manifests among them that could not be read, and whose blobs are therefore not listed. */
  readonly unread: readonly Digest[]
}

/**
 * Lists the blobs of a build's platforms. Returns undefined if `read` lacks the root.
 * @throws StarlingError FRAME_TOO_LARGE
 */
export async function readBuildContent(
  { name, digest: root, platforms: wanted }: Pick<Build, 'name' | 'digest' | 'platforms'>,
  read: ReadManifest,
): Promise<BuildContent | undefined> {
  const blobs = new Map<Digest, BuildBlob>()
  const unread: Digest[] = []
  const add = (blob: BuildBlob) => {
    const { platforms = [], isOptional = true } = blobs.get(blob.digest) ?? {}
    blobs.set(blob.digest, {
      ...blob,
      platforms: [...new Set([...platforms, ...blob.platforms])],
      isOptional: isOptional && blob.isOptional,
    })
  }
  const follow = (entries: readonly Descriptor[], index: BuildBlob) =>
    [...Map.groupBy(entries, (entry) => platformsOf([entry]).join())].flatMap(([platform, variants]) => {
      if (platform !== '' && !wanted.includes(platform)) return []
      // An archive may have only one of a platform's variants, such as gzip and zstd.
      const isOptional = index.isOptional || platform === '' || variants.length > 1
      const platforms = platform === '' ? [] : [platform]
      return variants.map(({ digest, sizeBytes }) => ({ digest, sizeBytes, platforms, isOptional }))
    })
  const first: BuildBlob = { digest: root, sizeBytes: 0, platforms: [], isOptional: false }
  let listed = 0
  for await (const [document, manifest] of walkManifests(first, ({ digest }) => read(digest), follow)) {
    listed += manifest?.entries?.length ?? 0
    if (listed + blobs.size > treeBounds.maxDigests)
      throw new StarlingError('FRAME_TOO_LARGE', `${name} has more than ${treeBounds.maxDigests} blobs`)
    if (manifest === undefined && document === first) return undefined
    if (manifest === undefined) unread.push(document.digest)
    add({ ...document, sizeBytes: (manifest ?? document).sizeBytes })
    for (const { digest, sizeBytes, mediaType } of manifest?.blobs ?? [])
      add({ ...document, digest, sizeBytes, isOptional: document.isOptional || foreignLayer.test(mediaType) })
  }
  return { blobs: [...blobs.values()], unread }
}

export type ManifestSource = (build: Build, digest: Digest) => Promise<Uint8Array | undefined>

/** Caches the blobs of the builds that a node has to check. An incomplete list is read again later. */
export class BuildBlobs {
  readonly #read: ManifestSource
  readonly #clock: Clock
  /** By `keyOf`. */
  readonly #known = new Map<string, { blobs: readonly BuildBlob[] | undefined; retryAtMs: number }>()

  constructor(read: ManifestSource, clock: Clock) {
    this.#read = read
    this.#clock = clock
  }

  get(build: Build): readonly BuildBlob[] | undefined {
    return this.#known.get(keyOf(build))?.blobs
  }

  /** Returns whether any list was read. Never rejects. */
  async load(builds: readonly Build[]): Promise<boolean> {
    const nowMs = this.#clock.monotonicMs()
    const due = builds.filter((build) => nowMs >= (this.#known.get(keyOf(build))?.retryAtMs ?? nowMs))
    let hasRead = false
    await forEachBounded(due, concurrency, async (build) => {
      const read = (digest: Digest) => this.#read(build, digest)
      const content = await readBuildContent(build, read).catch(() => undefined)
      const isFinal = content?.blobs.every((one) => one.isOptional || !content.unread.includes(one.digest))
      const retryAtMs = isFinal ? Number.POSITIVE_INFINITY : this.#clock.monotonicMs() + retryMs
      this.#known.set(keyOf(build), { blobs: content?.blobs ?? this.get(build), retryAtMs })
      hasRead ||= content !== undefined
    })
    return hasRead
  }

  /** Forgets the builds of other entries. */
  retain(keys: ReadonlySet<string>): void {
    for (const key of this.#known.keys()) if (!keys.has(key)) this.#known.delete(key)
  }
}
