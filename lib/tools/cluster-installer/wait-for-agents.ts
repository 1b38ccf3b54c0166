// Waits for the pods of the release to start or to stop.

import type { InstallFinding } from './plan/facts.ts'
import type { PodObject } from './plan/objects.ts'
import { isPodReady, type NodePod, nodeOf, podProblem } from './plan/rollout.ts'
import { type InstallerSession, InstallProblems } from './session.ts'
import type { ClusterTools } from './tools.ts'
import { listNodesIfAllowed, waitForPods } from './wait-for-pods.ts'

export const noNode: InstallFinding = {
  code: 'POD_REJECTED',
  detail: 'no ready and supported node matches the values nodeSelector, affinity and tolerations',
}

/**
 * Waits for the rollout, and reports its result. See `waitForPods`.
 * @throws InstallProblems
 */
export async function waitForAgents(
  session: InstallerSession,
  skippedNodes: readonly string[],
  excused?: readonly string[],
  onStall?: () => Promise<void>,
): Promise<readonly NodePod[]> {
  const { ready, skipped, failed } = await waitForPods(session, 'starling', 'Nodes ready', excused, onStall)
  const others = [...skipped, ...failed].map(({ node }) => node)
  const total = ready.length + new Set([...others, ...skippedNodes]).size
  session.report(`Starling is ready on ${ready.length} of ${total} nodes.`)
  session.warn(skipped)
  if (failed.length > 0 || ready.length === 0)
    throw new InstallProblems(failed.length > 0 ? failed : [noNode])
  return ready
}

/** @returns the ready nodes that still have a pod after the session's timeout */
export async function waitForAgentsToStop({
  tools,
  timeoutMs,
  progress,
}: InstallerSession): Promise<InstallFinding[]> {
  for (const deadline = AbortSignal.timeout(timeoutMs); ; await tools.pause()) {
    const [nodes, pods] = await Promise.all([
      listNodesIfAllowed(tools),
      tools.listNamed<PodObject>('pods', 'starling'),
    ])
    const withPod = new Set(pods.filter(({ status }) => status.phase !== 'Failed').map(nodeOf))
    const running = nodes?.flatMap(({ name, isReady }) => (isReady && withPod.has(name) ? name : [])) ?? [
      ...withPod,
    ]
    const detail = "the pod does not stop, so it may write hosts.toml again; check the node's kubelet"
    if (running.length === 0 || deadline.aborted)
      return running.map((name) => ({ code: 'POD_FAILED', node: name, detail }))
    progress(`Pods still running: ${running.length}`)
  }
}

/** Deletes the failing ones of these pods, because the kubelet would wait for up to five minutes before its next attempt. */
export async function retryFailedPods(tools: ClusterTools, pods: readonly PodObject[]): Promise<void> {
  const failed = pods.filter((pod) => !isPodReady(pod) && podProblem(pod) !== undefined)
  await tools.delete(
    'pod',
    failed.map(({ metadata }) => metadata.name),
    '--wait=false',
  )
}
