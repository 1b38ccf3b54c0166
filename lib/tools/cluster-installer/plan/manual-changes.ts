import { isObject } from '../../../base/core/is-object.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type { InstallFinding } from './facts.ts'
import type { KubeObject } from './objects.ts'

/** The annotation of `kubectl rollout restart`, which the chart does not set. */
const restartField = 'kubectl.kubernetes.io/restartedAt'

/** Warns about each field of an object's spec that a program other than Helm has set, according to its managed fields. */
export function manualChanges({ metadata }: KubeObject): InstallFinding[] {
  return (metadata.managedFields ?? []).flatMap(({ manager, fieldsV1 }) => {
    const fields = leafPaths(fieldsV1?.['f:spec']).filter((path) => !path.endsWith(restartField))
    if (manager.startsWith('helm') || fields.length === 0) return []
    const detail = `${manager} has changed ${someOf(fields)} in the DaemonSet, and the chart's values override such changes; to keep them, pass them with --set`
    return { code: 'CHANGED_OUTSIDE_HELM', detail }
  })
}

/** Lists the fields in a FieldsV1 tree. A path starts again at each list item, such as a container. */
function leafPaths(tree: unknown, path: readonly string[] = []): string[] {
  if (!isObject(tree)) return []
  const children = Object.entries(tree).filter(([key]) => key !== '.')
  if (children.length === 0) return path.length === 0 ? [] : [path.join('.')]
  const paths = children.flatMap(([key, child]) =>
    leafPaths(child, key.startsWith('f:') ? [...path, key.slice(2)] : []),
  )
  return [...new Set(paths)]
}
