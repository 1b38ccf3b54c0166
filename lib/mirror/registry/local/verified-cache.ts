import { LRUCache } from 'lru-cache'
import type { Digest } from '../../../base/core/digest.ts'
import { createLru } from '../../../base/core/lru.ts'
import type { ParsedManifest } from '../../../base/core/manifest.ts'

/** Content that was checked against its digest. It never gets stale, because a digest names its content. */
export interface VerifiedContent {
  readonly sizeBytes: number
  /** Undefined where it is not a manifest. */
  readonly manifestType: string | undefined
}

export interface Manifest {
  readonly bytes: Uint8Array
  readonly mediaType: string
}

const maxDescriptors = 2048
const maxClaimsOfOne = 128
const maxManifestBytes = 2 * 2 ** 20
const maxCachedManifestSizeBytes = 256 * 2 ** 10

/** Sizes and media types for HEAD, and small manifests, because a GET follows each HEAD. Bounded. */
export class VerifiedCache {
  readonly #descriptors = createLru<Digest, VerifiedContent>(maxDescriptors)
  readonly #claimedSizes = createLru<Digest, number>(maxDescriptors)
  readonly #manifests = new LRUCache<Digest, Manifest>({
    maxSize: maxManifestBytes,
    maxEntrySize: maxCachedManifestSizeBytes,
    sizeCalculation: ({ bytes }) => bytes.length + 256,
  })

  descriptor(digest: Digest): VerifiedContent | undefined {
    return this.#descriptors.get(digest)
  }

  /** The verified size of a blob, or else the unverified size from a manifest's descriptor. */
  likelySize(digest: Digest): number | undefined {
    return this.descriptor(digest)?.sizeBytes ?? this.#claimedSizes.get(digest)
  }

  claimSizes({ children, childSizes = [] }: Pick<ParsedManifest, 'children' | 'childSizes'>): void {
    for (const [index, digest] of children.slice(0, maxClaimsOfOne).entries()) {
      const size = childSizes[index] ?? Number.NaN
      if (size >= 0) this.#claimedSizes.set(digest, size)
    }
  }

  manifest(digest: Digest): Manifest | undefined {
    return this.#manifests.get(digest)
  }

  putDescriptor(digest: Digest, descriptor: VerifiedContent): void {
    this.#descriptors.set(digest, descriptor)
  }

  putManifest(digest: Digest, manifest: Manifest): void {
    this.#descriptors.set(digest, { sizeBytes: manifest.bytes.length, manifestType: manifest.mediaType })
    // A small Buffer would keep its pool of 64 KiB alive, which the cache's limit does not count.
    this.#manifests.set(digest, { mediaType: manifest.mediaType, bytes: new Uint8Array(manifest.bytes) })
  }
}
