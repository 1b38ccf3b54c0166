import type { RepairActions } from '../../../base/core/repair.ts'
import type { PodObject } from '../plan/objects.ts'
import { isPodReady, nodeOf } from '../plan/rollout.ts'
import type { ClusterTools } from '../tools.ts'

/** The ready pod of Starling on each node. */
export type Agents = ReadonlyMap<string, string>

export async function findAgents(tools: ClusterTools): Promise<Agents> {
  const pods = await tools.listNamed<PodObject>('pods', 'starling')
  return new Map(pods.filter(isPodReady).map((pod) => [nodeOf(pod), pod.metadata.name]))
}

/** @throws StarlingError INSTALL_FAILED */
export async function callAgent<Action extends keyof RepairActions>(
  tools: ClusterTools,
  pod: string,
  action: Action,
  request: RepairActions[Action][0],
): Promise<RepairActions[Action][1]> {
  return JSON.parse(await tools.starling(pod, ['installer', 'repair-step', action, JSON.stringify(request)]))
}
