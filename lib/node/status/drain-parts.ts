import { walkManifests } from '../../base/archive/image-parts.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import type { CatalogTag } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { isReachable, type Member } from '../../base/core/peer.ts'
import { type ServingNetwork, servableBuild } from '../../mirror/wiring/servable-build.ts'

/** No further manifest is requested after this time. The digests that would be lost are reported regardless. */
const budgetMs = 2500
const concurrency = 16

/** An image that other nodes hold too, with the manifests that the cluster could no longer serve. */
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
  network: ServingNetwork,
): Promise<PartialLoss[]> {
  const { catalog, manifests } = network
  const sole = Map.groupBy(catalog.soleDigests(peerId), ({ registry }) => registry)
  const soleIn = new Map(
    [...sole].map(([registry, all]) => [registry, new Set(all.map(({ digest }) => digest))]),
  )
  const isDown = !isReachable(state)
  const deadline = AbortSignal.timeout(budgetMs)

  async function affected({ registry, repository, digest: root }: CatalogTag): Promise<Digest[]> {
    const isSole = (part: Digest) => soleIn.get(registry)?.has(part) === true
    const isGone = (part: Digest) => isDown && isSole(part)
    // Every platform counts, because the catalog does not record which ones the nodes have.
    const walk = walkManifests(
      root,
      async (digest) =>
        deadline.aborted || isGone(digest) ? undefined : manifests.read({ registry, repository, digest }),
      // Attestations are not needed to run an image.
      (entries) => entries.flatMap(({ digest, platform }) => (platform?.os === 'unknown' ? [] : digest)),
    )
    const found: Digest[] = []
    for await (const [digest, manifest] of walk) {
      if (isGone(digest)) found.push(digest)
      const { blobs = [] } = manifest ?? {}
      if (blobs.length === 0 || !(isSole(digest) || blobs.some((blob) => isSole(blob.digest)))) continue
      const { parts, missing } = await servableBuild({ registry, repository, digest }, network)
      // Containerd stores the manifests of other platforms without their layers. An incomplete manifest is no loss.
      if (missing.every(isGone) && parts.some((part) => !part.isEmbedded && isSole(part.digest)))
        found.push(digest)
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
