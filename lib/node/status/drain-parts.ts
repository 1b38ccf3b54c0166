import { walkManifests } from '../../base/archive/image-parts.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import { type CatalogService, type CatalogTag, isInCluster } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import type { ManifestReader } from '../../mirror/wiring/manifest-reader.ts'

/** No further manifest is requested after this time. The digests that would be lost are reported regardless. */
const budgetMs = 2500
const concurrency = 16

/** An image whose top-level manifest other nodes hold too, with the manifests that would lose a config or a layer. */
export interface PartialLoss {
  readonly image: CatalogTag
  readonly manifests: readonly Digest[]
}

/**
 * Finds the images of which only this peer holds some part, such as one platform of an index. The catalog does not record
 * references between blobs, so this reads the manifests.
 */
export async function partialLosses(
  { record: { peerId }, state }: Member,
  catalog: Pick<CatalogService, 'allTags' | 'soleDigests' | 'hasLocal' | 'findHolders'>,
  { read }: Pick<ManifestReader, 'read'>,
): Promise<PartialLoss[]> {
  const sole = Map.groupBy(catalog.soleDigests(peerId), ({ registry }) => registry)
  const soleIn = new Map(
    [...sole].map(([registry, all]) => [registry, new Set(all.map(({ digest }) => digest))]),
  )
  const isDown = !isReachable(state)
  const deadline = AbortSignal.timeout(budgetMs)

  async function affected({ registry, repository, digest: root }: CatalogTag): Promise<Digest[]> {
    const isSole = (part: Digest) => soleIn.get(registry)?.has(part) === true
    const isGone = (part: Digest) => isDown && isSole(part)
    const isHeld = (part: Digest) => isSole(part) || isInCluster(catalog, registry, part)
    const walk = walkManifests(
      root,
      async (digest) =>
        deadline.aborted || isGone(digest) ? undefined : read({ registry, repository, digest }),
      // Attestations are not needed to run an image.
      (entries) => entries.flatMap(({ digest, platform }) => (platform?.os === 'unknown' ? [] : digest)),
    )
    const found: Digest[] = []
    for await (const [digest, manifest] of walk) {
      const blobs = manifest?.blobs.map((blob) => blob.digest) ?? []
      // Containerd stores the manifests of other platforms without their layers. An incomplete manifest is no loss.
      const isComplete = blobs.length > 0 && blobs.every(isHeld)
      if (isGone(digest) || (isComplete && [digest, ...blobs].some(isSole))) found.push(digest)
    }
    return found
  }

  const shared = catalog
    .allTags(peerId)
    .filter(
      ({ registry, holders }) =>
        soleIn.has(registry) &&
        holders.some((holder) => holder !== peerId) &&
        (isDown || holders.includes(peerId)),
    )
  const found = new Map<CatalogTag, Digest[]>()
  await forEachBounded(shared, concurrency, async (image) => void found.set(image, await affected(image)))
  return shared.flatMap((image) => {
    const manifests = found.get(image) ?? []
    return manifests.length === 0 ? [] : [{ image, manifests }]
  })
}
