import { isObject } from '../../../base/core/is-object.ts'
import type { ChartValues } from './values.ts'

/** A new release checks tags at their registries. An operator's map overrides that only for the registries that it names. */
export function initialTagValues({ resolveTags }: ChartValues): ChartValues {
  return { resolveTags: isObject(resolveTags) ? { '*': 'current' } : 'current' }
}

/** Describes `resolveTags` in the plan. If the values leave it at the chart's default, as an upgrade does, this offers the change. */
export function tagsText(values: ChartValues): string {
  const setting = values.config?.resolveTags ?? values.resolveTags
  if (setting === 'current') return 'checked at the registry, and resolved by peers in an outage'
  if (setting !== undefined && setting !== '' && setting !== true)
    return `resolveTags is ${JSON.stringify(setting)}`
  return 'not checked, so a tag that is pushed again keeps its old build; to change that, add --set resolveTags=current'
}
