import { describeError, StarlingError } from '../../base/core/errors.ts'
import { type NodeObject, readNode } from './plan/distribution.ts'
import type { InstallFinding, KubeNode } from './plan/facts.ts'
import type { DaemonSetObject, KubeEvent, KubeObject, PodObject } from './plan/objects.ts'
import { podSecurityLabels } from './plan/objects.ts'
import { type PendingPod, type RolloutState, rolloutState } from './plan/rollout.ts'
import { type InstallerSession, InstallProblems } from './session.ts'
import type { ClusterTools } from './tools.ts'

/** The kubelet first retries a pull or a container after 10 s, so a problem that lasts this long has occurred twice. */
const retryMs = 20_000

export async function listNodes(tools: ClusterTools): Promise<KubeNode[]> {
  return (await tools.list<NodeObject>('nodes')).map(readNode)
}

/** Undefined for an administrator of one namespace, who may pause and resume. All nodes then count as ready. */
export const listNodesIfAllowed = (tools: ClusterTools): Promise<KubeNode[] | undefined> =>
  listNodes(tools).catch((error: unknown) => {
    if (!/forbidden/i.test(describeError(error))) throw error
    return undefined
  })

export interface RolloutResult extends Pick<RolloutState, 'ready' | 'skipped'> {
  /** The problem of each node whose pod keeps failing, or has not become ready within the session's timeout. */
  readonly failed: readonly InstallFinding[]
}

/**
 * Waits until each node's pod of a DaemonSet is ready and current, or cannot become so.
 * @param name the value of its `nameLabel`
 * @param step the text of the progress lines
 * @param excused see `rolloutState`
 * @param onStall called regularly while the rollout makes no progress
 * @throws InstallProblems if Kubernetes does not create the pods
 */
export async function waitForPods(
  session: InstallerSession,
  name: string,
  step: string,
  excused: readonly string[] = [],
  onStall?: () => Promise<unknown>,
): Promise<RolloutResult> {
  const { tools } = session
  let nodes = (await listNodesIfAllowed(tools)) ?? []
  let failingSinceMs = new Map<string, number>()
  let events: readonly KubeEvent[] = []
  let sandboxErrors = new Map<string, string>()
  let best = { count: 0, atMs: performance.now() }
  for (let reviewedMs = best.atMs; ; await tools.pause()) {
    const { daemonSet, state } = await readRollout(tools, name, nodes, excused)
    const { ready, skipped, pending, lacksPods } = state
    if (!lacksPods && pending.length === 0) return { ready, skipped, failed: [] }
    if (!lacksPods) session.progress(`${step}: ${ready.length} of ${ready.length + pending.length}`)
    const nowMs = performance.now()
    if (ready.length > best.count) best = { count: ready.length, atMs: nowMs }
    const problems = pending.flatMap(({ node, pod, problem }): InstallFinding | [] => {
      const detail = sandboxErrors.get(pod)
      return problem ?? (detail === undefined ? [] : { code: 'POD_FAILED', node, detail })
    })
    failingSinceMs = new Map(problems.map(({ node = '' }) => [node, failingSinceMs.get(node) ?? nowMs]))
    // Failed pods can use up maxUnavailable, and the controller then replaces no other pod.
    const isStuck = ({ node, isOutdated }: PendingPod) =>
      nowMs - (isOutdated ? best.atMs : (failingSinceMs.get(node) ?? nowMs)) > retryMs
    if (!lacksPods && problems.length > 0 && pending.every(isStuck))
      return { ready, skipped, failed: problems }
    const isLate = nowMs - best.atMs > session.timeoutMs
    if (!isLate && nowMs - Math.max(best.atMs, reviewedMs) < retryMs) continue
    reviewedMs = nowMs
    await onStall?.()
    nodes = (await listNodesIfAllowed(tools)) ?? []
    const earlier = events
    events = await tools.list<KubeEvent>('events', '--field-selector=type=Warning')
    sandboxErrors = recurringSandboxErrors(earlier, events)
    const stalled = stalledPods(tools.namespace, events, daemonSet, state)
    if (isLate && !lacksPods) return { ready, skipped, failed: stalled }
    // The events of a DaemonSet with pods may be those of an earlier rollout.
    if (isLate || (ready.length + skipped.length + pending.length === 0 && stalled.length > 0))
      throw new InstallProblems(stalled)
  }
}

async function readRollout(
  tools: ClusterTools,
  name: string,
  nodes: readonly KubeNode[],
  excused: readonly string[],
) {
  const objects = await tools.listNamed('daemonsets,controllerrevisions,pods', name)
  const ofKind = <T extends KubeObject>(wanted: string) =>
    objects.filter(({ kind }) => kind === wanted) as T[]
  const [daemonSet] = ofKind<DaemonSetObject>('DaemonSet')
  if (daemonSet === undefined)
    throw new StarlingError('INSTALL_FAILED', `the DaemonSet ${name} was deleted`, {
      hint: 'run only one installation at a time',
    })
  const [latest] = ofKind<KubeObject & { revision: number }>('ControllerRevision')
    .filter(({ metadata }) => metadata.ownerReferences?.[0]?.uid === daemonSet.metadata.uid)
    .sort((a, b) => b.revision - a.revision)
  const hash = latest?.metadata.labels?.['controller-revision-hash']
  return { daemonSet, state: rolloutState(daemonSet, ofKind<PodObject>('Pod'), nodes, hash, excused) }
}

/** The message for each pod whose sandbox has failed again since the `earlier` events. A pod's status does not report that. */
export function recurringSandboxErrors(
  earlier: readonly KubeEvent[],
  events: readonly KubeEvent[],
): Map<string, string> {
  const byPod = (list: readonly KubeEvent[]) =>
    Map.groupBy(
      list.filter(({ reason }) => reason === 'FailedCreatePodSandBox'),
      ({ involvedObject }) => involvedObject.name,
    )
  const total = (list: readonly KubeEvent[]) => list.reduce((sum, { count = 1 }) => sum + count, 0)
  const before = byPod(earlier)
  const recurring = [...byPod(events)].filter(
    ([pod, list]) => total(list) > Math.max(1, total(before.get(pod) ?? [])),
  )
  return new Map(
    recurring.map(([pod, list]) => [pod, `${list.at(-1)?.message}; check the node's containerd`]),
  )
}

/** Only events explain a rejected pod, a failed mount or a failed probe. */
function stalledPods(
  namespace: string,
  warnings: readonly KubeEvent[],
  daemonSet: DaemonSetObject,
  { pending, lacksPods }: RolloutState,
): InstallFinding[] {
  const events = warnings.toSorted((a, b) => (b.lastTimestamp ?? '').localeCompare(a.lastTimestamp ?? ''))
  const findings = pending.map(({ node, pod, problem }): InstallFinding => {
    const cause = events.find(({ involvedObject }) => involvedObject.name === pod)?.message
    const detail = `the pod is not ready and current${cause ? ` (${cause})` : ''}; raise --timeout, or see docs/kubernetes/troubleshooting.md#if-the-rollout-does-not-finish`
    return problem ?? { code: 'POD_FAILED', node, detail }
  })
  if (!lacksPods) return findings
  const cause = events.find(({ involvedObject }) => involvedObject.uid === daemonSet.metadata.uid)?.message
  const detail = cause?.includes('PodSecurity')
    ? `Pod Security forbids the pods; run kubectl label --overwrite namespace ${namespace} ${podSecurityLabels.map((label) => `${label}=privileged`).join(' ')}`
    : `Kubernetes does not create the pods (${cause ?? 'no event reports why'}); check the namespace's quotas and admission policies`
  return [...findings, { code: 'POD_REJECTED', detail }]
}
