import { isObject } from '../../../base/core/is-object.ts'
import { workloadKinds } from '../../../base/core/pods.ts'
import { type ChartValues, mergeValues } from './values.ts'

/** Their new pods usually replace the old ones on the same nodes. Most prefetches of a Deployment remain unused. */
const offer = "--set 'prefetch.enabled=true,prefetch.kinds={DaemonSet,StatefulSet}'"

/** Describes `prefetch` and its permission in the plan. It is off unless the user sets it, so this offers it. */
export function prefetchText(values: ChartValues): string {
  const { enabled, kinds } = mergeValues(...[values.prefetch, values.config?.prefetch].filter(isObject))
  if (enabled !== true) return `off; to speed up rolling updates, add ${offer}, which lets Starling list pods`
  const selected: readonly unknown[] = Array.isArray(kinds) ? kinds : workloadKinds
  const scale = selected.includes('Deployment') ? ", and get each Deployment's scale" : ''
  return `nodes unpack the images of rolling updates in advance (${selected.join(', ')}); Starling may list pods${scale}`
}
