import { forEachBounded } from '../../base/core/bounded.ts'
import { describeError } from '../../base/core/errors.ts'
import { isFromDirectory } from './manifest-files.ts'
import type {
  HelmRelease,
  InspectionRequest,
  InstallFinding,
  KubeNode,
  NodeInspection,
} from './plan/facts.ts'
import type { DaemonSetObject } from './plan/objects.ts'
import type { KubePermission } from './plan/permissions.ts'
import { inspectionDaemonSet, inspectionName } from './plan/task-pods.ts'
import { type InstallerSession, InstallProblems } from './session.ts'
import { startTask } from './start-task.ts'
import type { ClusterTools } from './tools.ts'
import { waitForPods } from './wait-for-pods.ts'

const concurrentLogs = 10

/** @throws InstallProblems with every permission that the account lacks */
export async function requirePermissions(
  tools: ClusterTools,
  needed: readonly KubePermission[],
): Promise<void> {
  if (needed.length === 0) return
  const reviews = needed.map((resourceAttributes) => ({
    apiVersion: 'authorization.k8s.io/v1',
    kind: 'SelfSubjectAccessReview',
    spec: { resourceAttributes },
  }))
  const results = (await tools.create(reviews, '--output=jsonpath={.status.allowed},')).split(',')
  const missing = needed.filter((_, index) => results[index] !== 'true')
  if (missing.length === 0) return
  const byResource = Map.groupBy(missing, ({ resource, subresource }) =>
    [resource, subresource ?? []].flat().join('/'),
  )
  const list = [...byResource].map(
    ([resource, same]) => `${resource} (${same.map(({ verb }) => verb).join(', ')})`,
  )
  const detail = `this account lacks permissions for ${list.join(', ')}; grant them, or use a cluster administrator's --context`
  throw new InstallProblems([{ code: 'PERMISSION_MISSING', detail }])
}

/** @throws InstallProblems if Starling runs outside this release, because two agents would overwrite each other's hosts.toml */
export async function refuseSecondInstallation(
  tools: ClusterTools,
  release: HelmRelease | undefined,
): Promise<void> {
  if (release !== undefined) return
  // If the account may not list other namespaces, the inspection still finds the ports in use.
  const list = (...scope: string[]) => tools.listNamed('daemonsets', 'starling', ...scope)
  const [other] = await list('--all-namespaces').catch(() => list())
  if (other === undefined) return
  const { namespace } = other.metadata
  const tool = isFromDirectory(other)
    ? '--output-dir and its existing directory'
    : 'the tool that installed it'
  const detail =
    namespace === tools.namespace
      ? `Starling already runs here without a Helm release of its own; upgrade it with ${tool}`
      : `Starling already runs in the namespace ${namespace}; pass --namespace ${namespace}`
  throw new InstallProblems([{ code: 'ALREADY_INSTALLED', detail }])
}

/**
 * Inspects every ready node from a temporary pod, which also pulls the image before any agent needs it.
 * @returns the results, the problems that prevented others, and the nodes that cannot run a pod now
 * @throws InstallProblems if Kubernetes does not create the pods
 */
export async function inspectNodes(
  session: InstallerSession,
  agent: DaemonSetObject,
  request: InspectionRequest,
  nodes: readonly KubeNode[],
): Promise<{
  inspections: Map<string, NodeInspection>
  failures: readonly InstallFinding[]
  skipped: readonly InstallFinding[]
}> {
  const { tools } = session
  try {
    // A kubelet under pressure admits only critical pods. Otherwise the priority is avoided, because it can evict a workload.
    const hasPressure = nodes.some(({ isReady, pressure }) => isReady && pressure !== undefined)
    await startTask(tools, inspectionDaemonSet(agent, request), hasPressure ? agent : undefined)
    const { ready, skipped, failed } = await waitForPods(session, inspectionName, 'Nodes inspected')
    const failures = [...failed]
    const results: [string, NodeInspection][] = []
    await forEachBounded(ready, concurrentLogs, async ({ node, pod }) => {
      try {
        const log = await tools.kubectl(['logs', pod, '--container=task'])
        results.push([node, JSON.parse(/^\{.*$/m.exec(log)?.[0] ?? '')])
      } catch (error) {
        if (error instanceof Error && error.name === 'AbortError') throw error
        const detail = `${describeError(error)}; the API server must be able to reach this node's kubelet`
        failures.push({ code: 'POD_FAILED', node, detail })
      }
    })
    return { inspections: new Map(results.sort(([a], [b]) => a.localeCompare(b))), failures, skipped }
  } finally {
    await tools.uninterruptible().delete('daemonset', [inspectionName])
  }
}
