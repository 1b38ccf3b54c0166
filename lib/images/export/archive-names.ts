import { criName } from '../../adapters/kubernetes/startup-images.ts'
import { formatReference, type Reference } from '../../base/core/reference.ts'

/**
 * Maps the name under which CRI looks up each image to its further names. `tag@digest` also gets its tag, unless that is exported by
 * itself, or an earlier reference has it.
 */
export function archiveNames(
  startup: readonly string[],
  references: readonly Reference[],
): Map<string, string[]> {
  const names = new Map(
    [...startup, ...references.map(criName)].map((name): [string, string[]] => [name, []]),
  )
  const taken = new Set(names.keys())
  for (const reference of references.filter(({ tag }) => tag !== undefined)) {
    const tag = formatReference({ ...reference, digest: undefined })
    if (!taken.has(tag)) names.get(criName(reference))?.push(tag)
    taken.add(tag)
  }
  return names
}
