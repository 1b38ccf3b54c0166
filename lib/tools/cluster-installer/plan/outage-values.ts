import { isObject } from '../../../base/core/is-object.ts'
import { type ChartValues, managesHosts, mergeValues, usesPlainListener } from './values.ts'

/** Describes `public.duringOutage` and its permission in the plan. */
export function outageText(values: ChartValues): string[] {
  const mode = mergeValues(...[values.public, values.config?.public].filter(isObject)).duringOutage
  const permission =
    mode === 'namespaces'
      ? ['Starling may list all pods, which shows their environment variables but no Secret']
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
