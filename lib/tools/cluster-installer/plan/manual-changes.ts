import { isDeepStrictEqual } from 'node:util'
import { isObject } from '../../../base/core/is-object.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type { InstallFinding } from './facts.ts'
import type { DaemonSetObject } from './objects.ts'
import { withoutPauseLabel } from './paused.ts'

/** The annotation of `kubectl rollout restart`, which the chart does not set. */
const restartField = 'kubectl.kubernetes.io/restartedAt'

/**
 * Warns about each field of the spec that a program other than Helm has set, and that differs from the plan. Kubernetes also lists
 * a manager whose change has since been undone, or added to the values.
 */
export function manualChanges(running: DaemonSetObject, planned: DaemonSetObject): InstallFinding[] {
  return manualFields(running, planned).flatMap(({ manager, fields }) => {
    const paths = [...new Set(fields.map(({ path }) => path))].filter((path) => !path.endsWith(restartField))
    if (paths.length === 0) return []
    const detail = `${manager} has changed ${someOf(paths)} in the DaemonSet, and the chart's values override such changes; to keep them, pass them with --set`
    return { code: 'CHANGED_OUTSIDE_HELM', detail }
  })
}

/** Whether the plan replaces a manually set value in the pods' template. A field that the chart does not set stays. */
export function overridesTemplate(running: DaemonSetObject, planned: DaemonSetObject): boolean {
  return manualFields(running, {
    ...running,
    spec: { ...running.spec, template: planned.spec.template },
  }).some(({ fields }) => fields.some(({ isPlanned }) => isPlanned))
}

function manualFields(running: DaemonSetObject, planned: DaemonSetObject) {
  return (running.metadata.managedFields ?? [])
    .filter(({ manager }) => !manager.startsWith('helm'))
    .map(({ manager, fieldsV1 }) => ({
      manager,
      fields: differingFields(fieldsV1?.['f:spec'], unpausedSpec(running), unpausedSpec(planned)),
    }))
}

/** The plan reports a pause itself. */
function unpausedSpec({ spec }: DaemonSetObject): DaemonSetObject['spec'] {
  const { nodeName: _, nodeSelector, ...others } = spec.template.spec
  const pod = { ...others, nodeSelector: withoutPauseLabel(nodeSelector) }
  return { ...spec, template: { ...spec.template, spec: pod } }
}

/** Lists the fields of a FieldsV1 tree in which two objects differ. A path starts again at each list item, such as a container. */
function differingFields(
  tree: unknown,
  running: unknown,
  planned: unknown,
  path: readonly string[] = [],
): { path: string; isPlanned: boolean }[] {
  if (!isObject(tree) || isDeepStrictEqual(running, planned)) return []
  const children = Object.entries(tree).filter(([key]) => key !== '.')
  if (children.length === 0)
    return path.length === 0 ? [] : [{ path: path.join('.'), isPlanned: planned !== undefined }]
  return children.flatMap(([key, child]) =>
    differingFields(
      child,
      childOf(running, key),
      childOf(planned, key),
      key.startsWith('f:') ? [...path, key.slice(2)] : [],
    ),
  )
}

/** The key `f:NAME` selects a field, and `k:JSON` the list item with those fields. */
function childOf(value: unknown, key: string): unknown {
  if (key.startsWith('f:')) return isObject(value) ? value[key.slice(2)] : undefined
  if (!key.startsWith('k:') || !Array.isArray(value)) return value
  const fields = Object.entries(JSON.parse(key.slice(2)))
  return value.find((item) => fields.every(([name, wanted]) => item[name] === wanted))
}
