// The scheduler's filters that depend only on the node. Those that depend on other pods, free capacity or volumes can change in an outage.

import type { Taint } from '../../../../../adapters/kubernetes/node-api.ts'
import { extendedResources } from '../../../../../adapters/kubernetes/pre-pull/placement.ts'
import type { ListedNode, Requirement, Toleration } from './objects.ts'
import type { RehearsedWorkload } from './workloads.ts'

/** The DaemonSet controller adds these to each pod. */
const daemonTolerations = (hostNetwork: boolean | undefined): Toleration[] =>
  ['not-ready', 'unreachable', 'disk-pressure', 'memory-pressure', 'pid-pressure', 'unschedulable']
    .concat(hostNetwork ? 'network-unavailable' : [])
    .map((name) => ({ key: `node.kubernetes.io/${name}`, operator: 'Exists' }))

/** `Gt` and `Lt` compare integers. */
const compares = (operator: string | undefined, actual = '', wanted = '') =>
  [actual, wanted].every((one) => /^-?\d+$/.test(one)) &&
  (operator === 'Gt' ? BigInt(actual) > BigInt(wanted) : operator === 'Lt' && BigInt(actual) < BigInt(wanted))

function meets({ operator, values = [] }: Requirement, actual: string | undefined): boolean {
  if (operator === 'Exists' || operator === 'DoesNotExist')
    return (actual !== undefined) === (operator === 'Exists')
  if (operator === 'In' || operator === 'NotIn')
    return (actual !== undefined && values.includes(actual)) === (operator === 'In')
  return compares(operator, actual, values[0])
}

function tolerates({ key, operator, value = '', effect }: Toleration, taint: Taint): boolean {
  if ((effect && effect !== taint.effect) || (key && key !== taint.key)) return false
  if (!operator || operator === 'Equal') return value === (taint.value ?? '')
  return operator === 'Exists' || compares(operator, taint.value, value)
}

/** Returns a test for the nodes on which the workload's containers may start. */
export function eligibilityOf({ kind, placement, runsOn }: RehearsedWorkload): (node: ListedNode) => boolean {
  const { nodeName, nodeSelector = {}, affinity, hostNetwork } = placement
  const terms = affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution?.nodeSelectorTerms
  const tolerations = [
    ...(placement.tolerations ?? []),
    ...(kind === 'DaemonSet' ? daemonTolerations(hostNetwork) : []),
  ]
  const resources = extendedResources(placement)
  const current = new Set(runsOn)
  return ({ metadata: { name, labels = {} }, spec, status }) => {
    if (nodeName) return nodeName === name
    const label = (key: string) => (Object.hasOwn(labels, key) ? labels[key] : undefined)
    // An empty term matches no node.
    const hasAffinity = terms?.some(
      ({ matchExpressions = [], matchFields = [] }) =>
        matchExpressions.length + matchFields.length > 0 &&
        matchExpressions.every((one) => meets(one, label(one.key))) &&
        matchFields.every((one) => meets(one, name)),
    )
    const isSchedulable =
      hasAffinity !== false &&
      Object.entries(nodeSelector).every(([key, value]) => label(key) === value) &&
      resources.every((resource) => (status?.allocatable?.[resource] ?? '0') !== '0') &&
      (spec?.taints ?? []).every(
        (taint) => taint.effect === 'PreferNoSchedule' || tolerations.some((one) => tolerates(one, taint)),
      )
    return isSchedulable || current.has(name)
  }
}
