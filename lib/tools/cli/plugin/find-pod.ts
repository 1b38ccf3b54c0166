// Finds a pod that can run a command, or explains why there is none.

import { advice } from '../../../base/core/advice.ts'
import { type ErrorCode, StarlingError } from '../../../base/core/errors.ts'
import { type DaemonSetObject, type KubeObject, nameLabel } from '../../cluster-installer/plan/objects.ts'
import { hasStoppedPods } from '../../cluster-installer/plan/paused.ts'
import type { ClusterTools } from '../../cluster-installer/tools.ts'
import { type AgentPod, agentPods, daemonSetsIn } from './agent-pods.ts'
import { note, type PluginSession, query } from './session.ts'

const maxCandidates = 5

/**
 * Lists Starling's objects.
 * @param showsStderr set it for a command's first request, during which a credential plugin may print how to log in
 */
export async function listObjects(
  tools: ClusterTools,
  resources: string,
  { showsStderr = false, scope = [] as readonly string[] } = {},
): Promise<KubeObject[]> {
  const args = ['get', resources, `--selector=${nameLabel}=starling`, ...scope, '--output=json']
  return JSON.parse(await query(tools, args, { showsStderr })).items
}

export const listPods = async (tools: ClusterTools): Promise<AgentPod[]> =>
  agentPods(await listObjects(tools, 'pods', { showsStderr: true }))

export const pauseMessage = (): string =>
  `Starling is paused, so nodes pull directly from their registries; to start it, run ${advice.plugin('resume')}`

/** @throws StarlingError OPS_UNAVAILABLE */
export async function choosePod(
  session: PluginSession,
  pods: readonly AgentPod[],
  node: string | undefined,
): Promise<AgentPod> {
  const { tools } = session
  const candidates = pods.filter((pod) => pod.state === 'Running' && (node ?? pod.node) === pod.node)
  for (const pod of candidates.slice(0, maxCandidates)) {
    if (await tools.responds(pod.name)) return pod
    tools.throwIfInterrupted()
    note(session, `skipping the node ${pod.node}`)
  }
  // A query that fails does not show that Starling is absent.
  const daemonSets = await listObjects(tools, 'daemonsets').then(daemonSetsIn, () => undefined)
  if (daemonSets?.some(hasStoppedPods)) throw new StarlingError('OPS_UNAVAILABLE', pauseMessage())
  if (daemonSets?.length === 0) throw await notInstalled(tools, 'OPS_UNAVAILABLE')
  const place = `in the namespace ${tools.namespace}${node === undefined ? '' : ` on the node ${node}`}`
  throw new StarlingError('OPS_UNAVAILABLE', `found no reachable Starling pod ${place}`, {
    hint: `see the pods and their nodes with kubectl get pods -n ${tools.namespace} -l ${nameLabel}=starling -o wide`,
  })
}

/** @throws StarlingError NOT_FOUND */
export async function requireDaemonSet(tools: ClusterTools): Promise<DaemonSetObject> {
  const [daemonSet] = daemonSetsIn(await listObjects(tools, 'daemonsets', { showsStderr: true }))
  if (daemonSet === undefined) throw await notInstalled(tools, 'NOT_FOUND')
  return daemonSet
}

async function notInstalled(tools: ClusterTools, code: ErrorCode): Promise<StarlingError> {
  const install = `run ${advice.plugin('install')}`
  // An administrator of one namespace may not list the others.
  const others = await listObjects(tools, 'daemonsets', { scope: ['--all-namespaces'] }).catch(
    () => undefined,
  )
  if (others === undefined)
    return new StarlingError(code, `Starling is not installed in the namespace ${tools.namespace}`, {
      hint: `select another with -n, or ${install}`,
    })
  const other = others[0]?.metadata.namespace
  if (other === undefined)
    return new StarlingError(code, 'Starling is not installed in this cluster', {
      hint: `${install}, or select another cluster with --context`,
    })
  return new StarlingError(code, `Starling runs in the namespace ${other}, not in ${tools.namespace}`, {
    hint: `add -n ${other}`,
  })
}
