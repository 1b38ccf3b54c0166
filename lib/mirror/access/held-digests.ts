import { type CatalogService, digestsOf, isInCluster } from '../../base/core/cluster.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import type { ManifestName } from './verdict.ts'

/** The digests that the cluster could serve for a name; several if a tag is disputed. */
export function heldDigests(
  catalog: Pick<CatalogService, 'hasLocal' | 'findHolders' | 'findTag'>,
  { registry, repository, reference, builds }: ManifestName,
): readonly Digest[] {
  if (!isDigest(reference)) return builds ?? digestsOf(catalog.findTag(registry, repository, reference))
  return isInCluster(catalog, registry, reference) ? [reference] : []
}
