import type { Digest } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { PullCheck } from './pull-checks.ts'
import { isPlainIndex, listedBlobs } from './rules/ordinary-layers.ts'
import { manifestKey } from './verdict.ts'

const maxManifests = 256
/** No runtime can mount more layers. A longer manifest shares none with other repositories. */
const maxBlobs = 512
/** The same holds for a manifest with more ancestors. */
const maxAncestors = 16

export interface ManifestStore {
  /** Reads a verified manifest from the local store. */
  readonly readLocal: (digest: Digest) => Promise<Uint8Array | undefined>
  /** See `ContentStore.manifestParents`. */
  readonly parentsOf: (digest: Digest) => Promise<readonly Digest[]>
  readonly checkPull: (manifest: BlobName) => PullCheck
}

interface PulledManifest extends BlobName {
  /** Whether the store had only indexes above it at the time of its request. */
  readonly isValidated: Promise<boolean>
  /** Set before `isValidated` resolves. The manifests of an index share its check. */
  check?: PullCheck
  reading?: Promise<void> | undefined
  blobs: ReturnType<typeof listedBlobs> | undefined
}

/**
 * The manifests that this node's containerd has recently downloaded. It does so only after the registry or a grant has authorized the
 * pull, and it stores each manifest before it requests the layers.
 */
export class PulledManifests {
  readonly #entries = createLru<string, PulledManifest>(maxManifests)
  readonly #store: ManifestStore

  constructor(store: ManifestStore) {
    this.#store = store
  }

  requested(manifest: BlobName): void {
    const entry: PulledManifest = {
      ...manifest,
      blobs: this.#entries.get(manifestKey(manifest))?.blobs,
      isValidated: this.#store
        .parentsOf(manifest.digest)
        .then((parents) => {
          const [inherited] = parents.flatMap(
            (digest) => this.#entries.peek(manifestKey({ ...manifest, digest }))?.check ?? [],
          )
          entry.check = inherited ?? this.#store.checkPull(manifest)
          return this.#hasOnlyIndexesAbove(manifest, parents)
        })
        .catch(() => false),
    }
    this.#entries.set(manifestKey(manifest), entry)
  }

  /** Whether the registry has served anonymously every manifest of the blob's repository that lists it. False if none does. */
  isInPublicPull({ registry, repository, digest }: BlobName): boolean {
    const listing = this.#of(registry).filter(
      (one) => one.repository === repository && one.blobs?.has(digest),
    )
    return listing.length > 0 && listing.every(({ check }) => check?.isServed())
  }

  /** Whether a private manifest of the blob's repository lists it as an ordinary layer. Never rejects. */
  async listsLayer({ registry, repository, digest }: BlobName): Promise<boolean> {
    const own = this.#of(registry).filter((entry) => entry.repository === repository)
    await Promise.all(own.map((entry) => this.#read(entry)))
    // A registry does not validate a manifest that was pushed as a blob of another.
    const isNested = (entry: PulledManifest) => own.some(({ blobs }) => blobs?.has(entry.digest))
    const listing = own.filter((entry) => entry.blobs?.get(digest) === 'layer' && !isNested(entry))
    const counts = async (entry: PulledManifest) => (await entry.isValidated) && entry.check?.isPrivate()
    const isListed = (await Promise.all(listing.map(counts))).includes(true)
    // A request does not name its manifest, so it may belong to any of them.
    return isListed && !listing.some(({ check }) => check?.isServed())
  }

  /** The role of a digest in each manifest of the registry that has been read. */
  rolesOf(registry: string, digest: Digest): ('layer' | 'other')[] {
    return this.#of(registry).flatMap((entry) =>
      entry.digest === digest ? 'other' : (entry.blobs?.get(digest) ?? []),
    )
  }

  /** Containerd does not request a parent that it has stored, so only the store shows how a pull has reached a manifest. */
  async #hasOnlyIndexesAbove(manifest: BlobName, parents: readonly Digest[]): Promise<boolean> {
    const { parentsOf, readLocal } = this.#store
    const ancestors = new Set(parents)
    for (const digest of ancestors) {
      const bytes = ancestors.size > maxAncestors ? undefined : await readLocal(digest)
      if (bytes === undefined || !isPlainIndex(bytes)) return false
      if (await this.#entries.peek(manifestKey({ ...manifest, digest }))?.isValidated) continue
      for (const parent of await parentsOf(digest)) ancestors.add(parent)
    }
    return true
  }

  #of(registry: string): PulledManifest[] {
    return [...this.#entries.values()].filter((entry) => entry.registry === registry)
  }

  /** Reads queue up, because an earlier one may have begun before the manifest was stored. */
  #read(entry: PulledManifest): Promise<void> | undefined {
    if (entry.blobs !== undefined) return undefined
    entry.reading = Promise.resolve(entry.reading).then(async () => {
      const bytes = entry.blobs ? undefined : await this.#store.readLocal(entry.digest).catch(() => undefined)
      if (bytes === undefined) return
      const blobs = listedBlobs(bytes)
      entry.blobs = blobs.size > maxBlobs ? new Map() : blobs
    })
    return entry.reading
  }
}
