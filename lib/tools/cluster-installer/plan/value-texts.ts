// Describes the effect of single chart values in the plan.

import { advice } from '../../../base/core/advice.ts'
import { isObject } from '../../../base/core/is-object.ts'
import { workloadKinds } from '../../../base/core/pods.ts'
import { type ChartValues, managesHosts, mergeValues, usesPlainListener } from './values.ts'

/** Describes `resolveTags` in the plan. */
export function tagsText(values: ChartValues): string {
  const setting = values.config?.resolveTags ?? values.resolveTags
  if (setting === 'current') return 'checked at the registry, and resolved by peers in an outage'
  if (setting === true) return 'not checked, so a tag that is pushed again keeps its old build'
  return `resolveTags is ${JSON.stringify(isObject(setting) ? { '*': 'current', ...setting } : setting)}`
}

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

/** Describes in the plan where a new node gets its first images. It offers a boot entry, which needs `manageHosts`. */
export function newNodesText({ bootEntry, startupTaint, containerd }: ChartValues): string {
  if (bootEntry === true)
    return `pull from peers from the start, if their pool has the output of ${advice.plugin('boot-config')}`
  const behaviour = startupTaint
    ? 'wait for Starling if their pool has the startup taint, and pull its image from the registry'
    : 'pull from the registries until Starling runs there'
  const offer =
    containerd?.manageHosts === false ? '' : '; to use peers from the start, add --set bootEntry=true'
  return behaviour + offer
}

/** Describes `public.duringOutage` and its permission in the plan. */
export function outageText(values: ChartValues): string[] {
  const mode = mergeValues(...[values.public, values.config?.public].filter(isObject)).duringOutage
  const permission =
    mode === 'namespaces'
      ? [
          'Starling may read namespaces and list all pods, which shows their environment variables but no Secret',
        ]
      : []
  if (String(values.config?.private ?? values.private) === '') return permission
  if (!managesHosts(values))
    return [
      'private images fail, and are not shared at other times either',
      usesPlainListener(values)
        ? 'containerd uses the plain listener, which serves only public images'
        : 'that changes only if you configure containerd with a client certificate for the TLS listener',
      ...permission,
    ]
  if (mode === true) return ['any pod can pull private images']
  if (mode === 'namespaces')
    return ['private images stay available to the namespaces that have run them', ...permission]
  return ['private images fail, because public.duringOutage is false']
}
