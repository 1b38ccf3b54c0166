import { isObject } from '../../../base/core/is-object.ts'
import { type ChartValues, mergeValues } from './values.ts'

/** Describes `prefetch` and its permission in the plan. It is off unless the user sets it, so this offers it. */
export function prefetchText(values: ChartValues): string {
  const { enabled } = mergeValues(...[values.prefetch, values.config?.prefetch].filter(isObject))
  return enabled === true
    ? 'nodes unpack the images of rolling updates in advance; Starling may list pods'
    : 'off; to speed up rolling updates, add --set prefetch.enabled=true, which lets Starling list pods'
}
