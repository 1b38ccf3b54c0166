import type { InstallFinding, KubeNode } from './facts.ts'
import { excludeNodeHint } from './node-findings.ts'
import { isVirtual } from './node-support.ts'
import type { DaemonSetObject, KubeContainerStatus, PodObject } from './objects.ts'

export interface NodePod {
  readonly node: string
  readonly pod: string
}

export interface PendingPod extends NodePod {
  /** The controller has not begun to replace it. */
  readonly isOutdated: boolean
  readonly problem: InstallFinding | undefined
}

export interface RolloutState {
  readonly ready: readonly NodePod[]
  /** The pods on ready nodes that are outdated, starting or failing. */
  readonly pending: readonly PendingPod[]
  /** The nodes that cannot run their pod now, so that waiting for them would be useless. */
  readonly skipped: readonly InstallFinding[]
  /** The controller has not created every pod yet. */
  readonly lacksPods: boolean
}

const imageReasons = /^(?:ErrImage|ImagePullBackOff|InvalidImageName)/
const maxMessageLength = 600
/** After SIGKILL. The last line of the log then explains nothing. */
export const killedExitCode = 137

/**
 * Classifies the pods of a DaemonSet.
 * @param excused the nodes with a known problem, whose pods are not awaited
 */
export function rolloutState(
  { metadata, spec, status }: DaemonSetObject,
  pods: readonly PodObject[],
  nodes: readonly KubeNode[],
  revisionHash: string | undefined,
  excused: readonly string[] = [],
): RolloutState {
  const byName = new Map(nodes.map((node) => [node.name, node]))
  const own = pods.filter((pod) => pod.metadata.ownerReferences?.some(({ uid }) => uid === metadata.uid))
  const hasRevision = (pod: PodObject) =>
    spec.updateStrategy?.type === 'OnDelete' ||
    pod.metadata.labels?.['controller-revision-hash'] === revisionHash
  const isCurrent = (pod: PodObject) => pod.metadata.deletionTimestamp === undefined && hasRevision(pod)
  const ready: NodePod[] = []
  const pending: PendingPod[] = []
  const skipped: InstallFinding[] = []
  // A failed pod and its replacement can exist together.
  const byNode = Map.groupBy(own, nodeOf)
  for (const [name, all] of byNode) {
    const node = byName.get(name)
    const pod = all.find((one) => isCurrent(one) && isPodReady(one)) ?? all.find(isCurrent) ?? all[0]
    if (pod === undefined || (node !== undefined && isVirtual(node))) continue
    const entry = { node: name, pod: pod.metadata.name }
    const obstacle = obstacleOf(node, pod) ?? all.filter(hasRevision).map(rejectionOf).find(Boolean)
    const skip = (reason: string) =>
      skipped.push({ code: 'NODE_SKIPPED', node: name, detail: `skipped: ${reason}` })
    if (excused.includes(name)) skip('the inspection found a problem, so the pod was not verified')
    else if (isCurrent(pod) && isPodReady(pod)) ready.push(entry)
    else if (obstacle !== undefined) skip(obstacle)
    else
      pending.push({
        ...entry,
        isOutdated: !hasRevision(pod) && pod.metadata.deletionTimestamp === undefined,
        problem: isCurrent(pod) ? podProblem(pod) : undefined,
      })
  }
  const isObserved = status !== undefined && status.observedGeneration === metadata.generation
  return {
    ready: ready.sort((a, b) => a.node.localeCompare(b.node)),
    pending,
    skipped,
    lacksPods: !isObserved || byNode.size < status.desiredNumberScheduled,
  }
}

/** Why a node cannot start a pod now. */
function obstacleOf(node: KubeNode | undefined, { spec, status }: PodObject): string | undefined {
  if (node?.isReady === false) return 'the node is not ready'
  if (!spec.priorityClassName && status.conditions?.some(({ message }) => message?.includes('Too many pods')))
    return 'the node has no capacity for another pod'
  return undefined
}

/** The controller replaces a pod that its kubelet has rejected or evicted, but the replacement fares no better. */
function rejectionOf({ status: { phase, reason, message } }: PodObject): string | undefined {
  if (phase !== 'Failed' || reason === undefined) return undefined
  return `the kubelet does not run the pod (${reason}: ${lastLine(message)})`
}

export const isPodReady = ({ status }: PodObject): boolean =>
  status.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') === true

/** A pod whose host paths do not exist stays in this state, and its status names no problem. */
export const hasNeverStarted = ({ status }: PodObject): boolean =>
  [...(status.initContainerStatuses ?? []), ...(status.containerStatuses ?? [])].every(
    ({ state, lastState }) => state?.waiting !== undefined && lastState?.terminated === undefined,
  )

/** The affinity names the node of a DaemonSet's pod before it is scheduled. */
export function nodeOf({ spec }: PodObject): string {
  const required = spec.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution
  return spec.nodeName ?? required?.nodeSelectorTerms[0]?.matchFields?.[0]?.values[0] ?? ''
}

/** The reason why a pod makes no progress, if its status has one. */
export function podProblem(pod: PodObject): InstallFinding | undefined {
  const { conditions = [], initContainerStatuses = [], containerStatuses = [] } = pod.status
  const node = nodeOf(pod)
  const unschedulable = conditions.find(({ reason }) => reason === 'Unschedulable')
  if (unschedulable !== undefined)
    return { code: 'POD_FAILED', node, detail: `${lastLine(unschedulable.message)}; ${excludeNodeHint}` }
  const container = [...initContainerStatuses, ...containerStatuses].find(({ ready }) => !ready)
  const problem = container && containerProblem(container)
  return problem && { ...problem, node }
}

function containerProblem({ image, state, lastState }: KubeContainerStatus): InstallFinding | undefined {
  const { reason = '', message } = state?.waiting ?? {}
  if (imageReasons.test(reason)) {
    const cause = lastLine(message).replace(
      /^.*(?:failed to resolve|failed to pull and unpack) [^:]*?(?:"[^"]*")?: /,
      '',
    )
    const fix = cause.includes('no match for platform')
      ? "it does not exist for this node's platform"
      : 'import it on the node, or name a reachable copy with --node-image or --image'
    return { code: 'IMAGE_UNAVAILABLE', detail: `cannot pull ${image} (${cause}); ${fix}` }
  }
  if (reason.endsWith('Error')) return { code: 'POD_FAILED', detail: lastLine(message) }
  const ended = state?.terminated ?? (reason === 'CrashLoopBackOff' ? lastState?.terminated : undefined)
  if (ended === undefined || ended.exitCode === 0) return undefined
  if (ended.exitCode === killedExitCode)
    return { code: 'POD_FAILED', detail: `the container was killed (${ended.reason})` }
  return { code: 'POD_FAILED', detail: lastLine(ended.message ?? ended.reason).replace(/^starling: /, '') }
}

export const lastLine = (text = '') => (text.trim().split('\n').at(-1) ?? '').slice(-maxMessageLength)
