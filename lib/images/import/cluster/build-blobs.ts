// Reads the blobs of builds from their manifests, which an entry does not list.

import { parseDescriptor, parseEntries, parseJson } from '../../../base/archive/documents.ts'
import { foreignLayer } from '../../../base/archive/image-content.ts'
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
  read: (digest: Digest) => Promise<Uint8Array | undefined>,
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
  const documents: BuildBlob[] = [{ digest: root, sizeBytes: 0, platforms: [], isOptional: false }]
  for (const document of documents) {
    if (documents.length + blobs.size > treeBounds.maxDigests)
      throw new StarlingError('FRAME_TOO_LARGE', `${name} has more than ${treeBounds.maxDigests} blobs`)
    const bytes = await read(document.digest)
    if (bytes === undefined && document.digest === root) return undefined
    if (bytes === undefined) unread.push(document.digest)
    add({ ...document, sizeBytes: bytes?.length ?? document.sizeBytes })
    const { manifests, config, layers } = ((bytes && parseJson(bytes)) ?? {}) as Record<string, unknown>
    const children = parseEntries([manifests].flat())
    const byPlatform = Map.groupBy(children, (child) => platformsOf([child]).join())
    for (const [platform, variants] of byPlatform) {
      if (platform !== '' && !wanted.includes(platform)) continue
      // An archive may have only one of a platform's variants, such as gzip and zstd.
      const isOptional = document.isOptional || platform === '' || variants.length > 1
      for (const { digest, sizeBytes } of variants)
        documents.push({ digest, sizeBytes, platforms: platform === '' ? [] : [platform], isOptional })
    }
    for (const { digest, sizeBytes, mediaType } of [config, layers]
      .flat()
      .flatMap((one) => parseDescriptor(one) ?? []))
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
