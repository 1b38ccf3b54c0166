import { criName } from '../../adapters/kubernetes/startup-images.ts'
import { canonicalName, formatStoredName, type Reference } from '../../base/core/reference.ts'

/**
 * Maps the name under which CRI looks up each image to its further names. `tag@digest` also gets its tag, unless that is exported by
 * itself, or an earlier reference has it. The spellings of a name share one image.
 */
export function archiveNames(
  startup: readonly string[],
  references: readonly Reference[],
): Map<string, string[]> {
  const taken = new Set([...startup, ...references.map(criName)])
  const groups = Map.groupBy(taken, canonicalName)
  const owners = new Map(groups.keys().map((name) => [name, name]))
  for (const reference of references.filter(({ tag }) => tag !== undefined)) {
    const tag = formatStoredName({ ...reference, digest: undefined })
    const owner = owners.getOrInsertComputed(canonicalName(tag), () => canonicalName(criName(reference)))
    if (!taken.has(tag)) groups.get(owner)?.push(tag)
    taken.add(tag)
  }
  return new Map(groups.values().map(([name = '', ...aliases]) => [name, aliases]))
}
