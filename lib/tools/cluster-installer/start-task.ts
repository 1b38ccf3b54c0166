import type { DaemonSetObject } from './plan/objects.ts'
import type { ClusterTools } from './tools.ts'

/**
 * Creates a temporary DaemonSet in place of any earlier one.
 * @param priorityFrom the DaemonSet whose priority class its pods get
 */
export async function startTask(
  tools: ClusterTools,
  task: DaemonSetObject,
  priorityFrom: DaemonSetObject | undefined,
): Promise<void> {
  const { apiVersion, kind, metadata, spec } = task
  const priorityClassName = priorityFrom?.spec.template.spec.priorityClassName
  const template = { ...spec.template, spec: { ...spec.template.spec, priorityClassName } }
  await tools.delete('daemonset', [metadata.name])
  const uid = await tools.create(
    [{ ...task, spec: { ...spec, template } }],
    '--output=jsonpath={.metadata.uid}',
  )
  if (!priorityClassName?.startsWith('system-')) return
  // GKE admits such pods only with a quota, and the chart's does not exist before or after the release. This one ends with its owner.
  const ownerReferences = [{ apiVersion, kind, name: metadata.name, uid }]
  const scope = { scopeName: 'PriorityClass', operator: 'In', values: [priorityClassName] }
  await tools.create([
    {
      apiVersion: 'v1',
      kind: 'ResourceQuota',
      metadata: { generateName: `${metadata.name}-`, ownerReferences },
      spec: { hard: { pods: '1M' }, scopeSelector: { matchExpressions: [scope] } },
    },
  ])
}
