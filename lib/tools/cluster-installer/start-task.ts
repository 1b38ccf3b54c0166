import type { DaemonSetObject } from './plan/objects.ts'
import type { ClusterTools } from './tools.ts'

/** Gives a task's pods the priority class of another DaemonSet. */
export function withPriority(task: DaemonSetObject, from: DaemonSetObject | undefined): DaemonSetObject {
  const [{ template }, priorityClassName] = [task.spec, from?.spec.template.spec.priorityClassName]
  const pod = { ...template.spec, ...(priorityClassName !== undefined && { priorityClassName }) }
  return { ...task, spec: { ...task.spec, template: { ...template, spec: pod } } }
}

/**
 * Creates a temporary DaemonSet in place of any earlier one.
 * @param priorityFrom the DaemonSet whose priority class its pods get
 */
export async function startTask(
  tools: ClusterTools,
  task: DaemonSetObject,
  priorityFrom: DaemonSetObject | undefined,
): Promise<void> {
  const created = withPriority(task, priorityFrom)
  const { apiVersion, kind, metadata } = created
  const { priorityClassName } = created.spec.template.spec
  await tools.delete('daemonset', [metadata.name])
  const uid = await tools.create([created], '--output=jsonpath={.metadata.uid}')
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
