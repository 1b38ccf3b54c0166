import type { HelmRelease } from './facts.ts'
import { sharedRegistries } from './registry-policy.ts'
import type { ChartValues } from './values.ts'

export const shareAllOption = "--set 'mirrors.*={}'"

/**
 * Empty `mirrors` share every registry only until one is added, so a new release names the wildcard. An operator's complete list
 * replaces it.
 * @param addsMirrors whether `given` has only single entries from `--set`
 */
export function initialMirrorValues(given: ChartValues, addsMirrors: boolean): ChartValues {
  return addsMirrors || Object.keys(given.mirrors ?? {}).length === 0 ? { mirrors: { '*': {} } } : {}
}

/** The registries that a release would stop sharing. `*` stands for all that `after` does not list. */
export function droppedRegistries({ values, written }: HelmRelease, after: ChartValues): string[] {
  const kept = sharedRegistries(after)
  const before = written?.registries ?? sharedRegistries(values)
  return kept.includes('*') ? [] : before.filter((name) => !kept.includes(name))
}

/** Describes `droppedRegistries` in the plan. */
export function droppedText(release: HelmRelease, after: ChartValues): string[] {
  const [dropped, kept] = [droppedRegistries(release, after), sharedRegistries(after)]
  if (dropped.length === 0) return []
  const all = kept.length === 0 ? 'every registry' : `every registry except ${kept.join(', ')}`
  const names = dropped.includes('*') ? all : dropped.join(', ')
  return [`${names}; to share all registries, add ${shareAllOption}`]
}
