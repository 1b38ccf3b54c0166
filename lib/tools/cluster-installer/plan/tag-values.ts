import { isObject } from '../../../base/core/is-object.ts'
import type { ChartValues } from './values.ts'

/** Describes `resolveTags` in the plan. */
export function tagsText(values: ChartValues): string {
  const setting = values.config?.resolveTags ?? values.resolveTags
  if (setting === 'current') return 'checked at the registry, and resolved by peers in an outage'
  if (setting === true) return 'not checked, so a tag that is pushed again keeps its old build'
  return `resolveTags is ${JSON.stringify(isObject(setting) ? { '*': 'current', ...setting } : setting)}`
}
