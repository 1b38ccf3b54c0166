import type { CatalogService } from '../../base/core/cluster.ts'
import type { TagRules } from '../../base/core/settings.ts'

/** Returns a function that lists the original repositories for which a rewritten name may stand. */
export function originalNamesIn(
  catalog: Pick<CatalogService, 'repositories'>,
  tagRules: (registry: string) => TagRules,
) {
  return (registry: string, asked: string): readonly string[] =>
    tagRules(registry).originals?.(asked, catalog.repositories(registry)) ?? [asked]
}
