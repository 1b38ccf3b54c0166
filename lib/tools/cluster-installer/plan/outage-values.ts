import { isObject } from '../../../base/core/is-object.ts'
import { type ChartValues, mergeValues } from './values.ts'

/** A new release serves private images to their own namespaces in an outage. */
export const initialOutageValues = { public: { duringOutage: 'namespaces' } } as const

/** Describes `public.duringOutage` and its permission in the plan. If it is off, as after an upgrade, this offers it. */
export function outageText(values: ChartValues): string[] {
  const setting = (key: 'private' | 'resolveTags') => values.config?.[key] ?? values[key]
  const mode = mergeValues(...[values.public, values.config?.public].filter(isObject)).duringOutage
  const permission = 'Starling may list all pods, which shows their environment variables but no Secret'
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
