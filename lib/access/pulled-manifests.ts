import type { Digest } from '../core/digest.ts'
import type { BlobName } from '../core/lookup.ts'
import { createLru } from '../core/lru.ts'
import { listedBlobs } from './rules/ordinary-layers.ts'

const maxManifests = 256
/** No runtime can mount more layers. A longer manifest shares none with other repositories. */
const maxBlobs = 512

interface Entry extends BlobName {
  reading?: Promise<void> | undefined
  blobs?: ReturnType<typeof listedBlobs>
}

/**
 * The manifests that this node's containerd has recently downloaded. It does so only after the registry or a grant has authorized the
 * pull, and it stores each manifest before it requests the layers.
 */
export class PulledManifests {
  readonly #entries = createLru<string, Entry>(maxManifests)
  readonly #readLocal: (digest: Digest) => Promise<Uint8Array | undefined>

  constructor(readLocal: (digest: Digest) => Promise<Uint8Array | undefined>) {
    this.#readLocal = readLocal
  }

  requested(manifest: BlobName): void {
    const key = `${manifest.registry}/${manifest.repository}@${manifest.digest}`
    if (this.#entries.get(key) === undefined) this.#entries.set(key, { ...manifest })
  }

  /** Whether a manifest of the blob's repository lists it as an ordinary layer. Never rejects. */
  async listsLayer({ registry, repository, digest }: BlobName): Promise<boolean> {
    const own = this.#of(registry).filter((entry) => entry.repository === repository)
    await Promise.all(own.map((entry) => this.#read(entry)))
    // A registry does not validate a manifest that was pushed as a blob of another.
    const isNested = (entry: Entry) => own.some(({ blobs }) => blobs?.has(entry.digest))
    return own.some((entry) => entry.blobs?.get(digest) === 'layer' && !isNested(entry))
  }

  /** The role of a digest in each manifest of the registry that has been read. */
  rolesOf(registry: string, digest: Digest): ('layer' | 'other')[] {
    return this.#of(registry).flatMap((entry) =>
      entry.digest === digest ? 'other' : (entry.blobs?.get(digest) ?? []),
    )
  }

  #of(registry: string): Entry[] {
    return [...this.#entries.values()].filter((entry) => entry.registry === registry)
  }

  /** Reads queue up, because an earlier one may have begun before the manifest was stored. */
  #read(entry: Entry): Promise<void> | undefined {
    if (entry.blobs !== undefined) return undefined
    entry.reading = Promise.resolve(entry.reading).then(async () => {
      const bytes = entry.blobs ? undefined : await this.#readLocal(entry.digest).catch(() => undefined)
      if (bytes === undefined) return
      const blobs = listedBlobs(bytes)
      entry.blobs = blobs.size > maxBlobs ? new Map() : blobs
    })
    return entry.reading
  }
}
