// The state of Starling's pods, as Kubernetes reports it.

import { advice } from '../../../base/core/advice.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type { DaemonSetObject, KubeObject, PodObject } from '../../cluster-installer/plan/objects.ts'
import { isPodReady, nodeOf } from '../../cluster-installer/plan/rollout.ts'

export interface AgentPod {
  readonly name: string
  readonly node: string
  readonly isReady: boolean
  /** As in the column STATUS of `kubectl get pods`. */
  readonly state: string
  readonly object: PodObject
}

function stateOf({ metadata, status }: PodObject): string {
  if (metadata.deletionTimestamp !== undefined) return 'Terminating'
  const reasons = [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])].flatMap(
    ({ state }) => state?.waiting?.reason ?? [],
  )
  const unschedulable = status.conditions?.find(({ reason }) => reason === 'Unschedulable')?.reason
  return (
    reasons.find((reason) => reason !== 'PodInitializing') ??
    reasons[0] ??
    unschedulable ??
    status.phase ??
    ''
  )
}

/** Ready and new pods come first. */
export function agentPods(objects: readonly KubeObject[]): AgentPod[] {
  const created = ({ object }: AgentPod) => object.metadata.creationTimestamp ?? ''
  return objects
    .filter((object): object is PodObject => object.kind === 'Pod')
    .map((object) => ({
      name: object.metadata.name,
      node: nodeOf(object),
      isReady: isPodReady(object) && object.metadata.deletionTimestamp === undefined,
      state: stateOf(object),
      object,
    }))
    .sort((a, b) => Number(b.isReady) - Number(a.isReady) || created(b).localeCompare(created(a)))
}

/** Such a pod needs its registry, because its node has no mirror while it starts. An admission rule can override the chart's policy. */
export const alwaysPulls = ({ object: { spec } }: AgentPod): boolean =>
  [...(spec.initContainers ?? []), ...spec.containers].some(
    ({ imagePullPolicy }) => imagePullPolicy === 'Always',
  )

export const daemonSetsIn = (objects: readonly KubeObject[]): DaemonSetObject[] =>
  objects.filter((object): object is DaemonSetObject => object.kind === 'DaemonSet')

/**
 * Names the nodes without a ready and current pod. A pod can stay ready after its node has been deleted or tainted, although the
 * DaemonSet no longer counts it.
 * @param objects the DaemonSet, its ControllerRevisions and its pods
 * @param nodes empty if the account may not list them
 */
export function rolloutReport(
  objects: readonly KubeObject[],
  nodes: readonly string[],
): { lines: string[]; isComplete: boolean } {
  const [daemonSet] = daemonSetsIn(objects)
  if (daemonSet === undefined) return { lines: [], isComplete: true }
  const hashOf = (object: KubeObject | undefined) => object?.metadata.labels?.['controller-revision-hash']
  const [latest] = objects
    .filter((object): object is KubeObject & { revision: number } => object.kind === 'ControllerRevision')
    .sort((a, b) => b.revision - a.revision)
  const existing = new Set(nodes)
  const pods = agentPods(objects)
  const problems = pods.flatMap(({ name, node, isReady, state, object }) => {
    const problem = (text: string) => `  ${node}: pod ${name} ${text}`
    if (existing.size > 0 && !existing.has(node)) return problem('remains from a deleted node')
    if (!isReady) return problem(`is not ready (${state})`)
    return hashOf(object) === hashOf(latest) ? [] : problem('is outdated')
  })
  const desired = daemonSet.status?.desiredNumberScheduled ?? 0
  const good = Math.min(desired, pods.length - problems.length)
  const missing = [...existing.difference(new Set(pods.map(({ node }) => node)))]
  const pulling = pods.filter(alwaysPulls)
  return {
    lines: [
      `pods: ${good} of ${desired} ready and current`,
      ...problems,
      ...(missing.length > 0 ? [`  nodes without a pod: ${missing.join(' ')}`] : []),
      ...(pulling.length > 0
        ? [
            `  pods with the pull policy Always may not restart in an outage: ${someOf(pulling.map(({ node }) => node))}; see ${advice.plugin('rehearse')}`,
          ]
        : []),
    ],
    isComplete: good === desired,
  }
}
