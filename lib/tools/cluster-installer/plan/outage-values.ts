import { isObject } from '../../../base/core/is-object.ts'
import { type ChartValues, managesHosts, mergeValues, usesPlainListener } from './values.ts'

/** A new release serves private images to their own namespaces in an outage. The plain listener cannot, so it needs no permission for that. */
export const initialOutageValues = (values: ChartValues): ChartValues =>
  usesPlainListener(values) ? {} : { public: { duringOutage: 'namespaces' } }

/** Describes `public.duringOutage` and its permission in the plan. If it is off, as after an upgrade, this offers it. */
export function outageText(values: ChartValues): string[] {
  const setting = (key: 'private' | 'resolveTags') => values.config?.[key] ?? values[key]
  const mode = mergeValues(...[values.public, values.config?.public].filter(isObject)).duringOutage
  const permission = 'Starling may list all pods, which shows their environment variables but no Secret'
  if (!managesHosts(values) && setting('private'))
    return [
      'private images fail, and are not shared at other times either',
      usesPlainListener(values)
        ? 'containerd uses the plain listener, which serves only public images'
        : 'that changes only if you configure containerd with a client certificate for the TLS listener',
      ...(mode === 'namespaces' ? [permission] : []),
    ]
  if (mode === true) return ['any pod can pull private images']
  if (mode === 'namespaces')
    return ['private images stay available to the namespaces that have run them', permission]
  if (!String(setting('private') ?? '')) return []
  const options = [
    'public.duringOutage=namespaces',
    'keepUsed.enabled=true',
    ...(setting('resolveTags') === 'current' ? [] : ['resolveTags=current']),
  ]
  return [
    `private images fail; to serve them to the namespaces that have run them, add --set ${options.join(',')}`,
    `with that, ${permission}`,
  ]
}
