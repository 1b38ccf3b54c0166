import type { CatalogService, CatalogTag } from '../../base/core/cluster.ts'
import type { SettingsSet } from '../../base/core/settings.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { RunningMembership } from '../../cluster/membership/options.ts'
import type { MachineTags } from '../../mirror/tags/machine-tags.ts'
import { majorityDigest } from '../../mirror/tags/rules/builds.ts'

const maxShown = 5
const maxNames = 3

export interface DisputeSources {
  readonly catalog: CatalogService
  readonly membership: RunningMembership
  readonly machineTags: Pick<MachineTags, 'known'>
}

/** Describes each tag on which live nodes disagree, with the holders of each digest and the outcome. */
export function disputeLines(
  { catalog, membership, machineTags }: DisputeSources,
  settings: SettingsSet,
): string[] {
  // With `current`, nodes are expected to differ until each has pulled the moved tag.
  const isSettled = (registry: string) => settings.tagRules?.(registry).resolve === 'current'
  let disputed = catalog
    .summaries()
    .filter(({ registry }) => !isSettled(registry))
    .reduce((sum, summary) => sum + summary.disputedTags, 0)
  if (disputed === 0) return []
  const nameOf = (peerId: CatalogTag['holders'][number]) => membership.get(peerId)?.record.name ?? peerId
  const tags = catalog.allTags().filter(({ listedOnly }) => listedOnly !== true)
  const byName = Map.groupBy(tags, (tag) => `${tag.registry}/${tag.repository}:${tag.tag}`)
  const lines: string[] = []
  for (const [name, sides] of byName) {
    const [first] = sides
    if (first === undefined || sides.length < 2 || isSettled(first.registry)) continue
    if (lines.length === maxShown) break
    // Machines of several platforms may each have an image of their own.
    if (machineTags.known(first).state !== 'disputed') {
      disputed -= 1
      continue
    }
    // A node that still has the content of an earlier build takes no side.
    const tagged = catalog.tagHolders(first.registry, first.repository, first.tag)
    const shown = tagged.map(
      ({ digest, holders }) => `${digest.slice(0, 19)} on ${someOf(holders.map(nameOf).sort(), maxNames)}`,
    )
    const rules = settings.tagRules?.(first.registry)
    const counted = tagged.map(({ digest, holders }) => ({ digest, holders: holders.length }))
    const verdict =
      rules?.disputed === 'majority'
        ? `${majorityDigest(counted)?.slice(0, 19)} is served`
        : 'upstream decides'
    lines.push(`live nodes disagree on ${name}: ${shown.join('; ')}: ${verdict}`)
  }
  const more = disputed - lines.length
  return more > 0 ? [...lines, `live nodes disagree on ${more} more tags`] : lines
}
