import type { CatalogService } from '../../base/core/cluster.ts'
import { lookupOf } from './machine-tags.ts'

/**
 * Returns a catalog that also resolves `latest` for the given registries. Every node lists that name, whatever its `shareLatest`, so
 * nothing is announced that a node with `resolveTags: true` could serve without a check.
 */
export function withLatestTags(
  catalog: CatalogService,
  resolvesLatest: (registry: string) => boolean,
): CatalogService {
  return {
    ...catalog,
    findTag(registry, repository, tag) {
      if (tag !== 'latest' || !resolvesLatest(registry)) return catalog.findTag(registry, repository, tag)
      const byDigest = Map.groupBy(catalog.tagHolders(registry, repository, tag), ({ digest }) => digest)
      const sides = [...byDigest]
        .map(([digest, all]) => ({ digest, holders: new Set(all.flatMap(({ holders }) => holders)).size }))
        .sort((a, b) => b.holders - a.holders)
      return lookupOf(sides)
    },
  }
}
