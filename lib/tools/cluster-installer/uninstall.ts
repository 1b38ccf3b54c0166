import { isFromDirectory } from './manifest-files.ts'
import type { HelmRelease } from './plan/facts.ts'
import type { DaemonSetObject, PodObject } from './plan/objects.ts'
import { installerPermissions } from './plan/permissions.ts'
import { isPodReady, nodeOf } from './plan/rollout.ts'
import { cleanupDaemonSet, cleanupName, hostPathOf, inspectionName, pausedLabel } from './plan/task-pods.ts'
import { refuseSecondInstallation, requirePermissions } from './preflight.ts'
import { prunePrograms } from './program.ts'
import { findRelease } from './release.ts'
import { removeLeftovers } from './remove-leftovers.ts'
import { type InstallerSession, InstallProblems } from './session.ts'
import { startTask } from './start-task.ts'
import type { ClusterTools } from './tools.ts'
import { listNodes, waitForPods } from './wait-for-pods.ts'

export interface ClusterRemoval {
  readonly release: HelmRelease
  readonly keysSecret: string | undefined
  readonly dataDir: string | undefined
  /** The names of the pinned imports. Undefined if no pod can list them. */
  readonly imports: readonly string[] | undefined
}

/**
 * Removes the release, and then restores hosts.toml and unpins Starling's image on every ready node. A stopping agent restores hosts.toml
 * too, but it keeps disabled default endpoints, and one that has crashed restores nothing.
 * @throws StarlingError INSTALL_FAILED
 */
export async function uninstallFromCluster(
  session: InstallerSession,
  options: { readonly dryRun: boolean; showPlan(removal: ClusterRemoval): void },
): Promise<void> {
  const { tools } = session
  await requirePermissions(tools, installerPermissions(tools.namespace))
  const [agent] = await tools.listNamed<DaemonSetObject>('daemonsets', 'starling')
  const ofHelm = await findRelease(tools)
  const release = ofHelm ?? (agent && releaseOfDirectory(agent))
  await refuseSecondInstallation(tools, release)
  if (release === undefined) session.report(`The namespace ${tools.namespace} has no release of Starling.`)
  else options.showPlan(await describeRemoval(tools, release, agent))
  if (options.dryRun) return
  if (release !== undefined) {
    await session.confirm('Uninstall Starling?')
    // The cleanup is stored before the release disappears, so that an interrupted run can continue.
    const cleanup = agent && cleanupDaemonSet(agent)
    if (cleanup !== undefined) await startTask(tools, cleanup, agent)
    if (ofHelm === undefined) await tools.uninterruptible().delete('daemonset', [release.name])
    else await tools.uninterruptible().helm(['uninstall', release.name])
    session.report(ofHelm === undefined ? 'Removed the DaemonSet.' : 'Removed the Helm release.')
  }
  if ((await tools.find('daemonset', cleanupName)) !== undefined) await restoreHosts(session)
  await tools.delete('daemonset', [cleanupName, inspectionName])
  await prunePrograms(tools, [])
  if ((await removeLeftovers(session)) || ofHelm !== undefined || release === undefined) return
  const detail =
    "this account may not list the directory's other objects; run the command again as a cluster administrator"
  session.warn([{ code: 'PERMISSION_MISSING', detail }])
}

/** The values of such an installation exist only in its directory. */
function releaseOfDirectory(agent: DaemonSetObject): HelmRelease | undefined {
  const { name, labels } = agent.metadata
  return isFromDirectory(agent)
    ? { name, version: labels?.['app.kubernetes.io/version'] ?? '', values: {} }
    : undefined
}

async function describeRemoval(
  tools: ClusterTools,
  release: HelmRelease,
  agent: DaemonSetObject | undefined,
): Promise<ClusterRemoval> {
  const pod = (await tools.listNamed<PodObject>('pods', 'starling')).find(isPodReady)?.metadata.name
  const listImports = async (from: string) => {
    const text = await tools.starling(from, ['imports', '--output=json'], { ignoresExitCode: true })
    return (JSON.parse(text) as { imports: { name: string }[] }).imports.map(({ name }) => name)
  }
  return {
    release,
    keysSecret: agent?.spec.template.spec.volumes.find(({ name }) => name === 'authority')?.secret
      ?.secretName,
    dataDir: agent && hostPathOf(agent, 'data'),
    imports: pod === undefined ? undefined : await listImports(pod).catch(() => undefined),
  }
}

async function restoreHosts(session: InstallerSession): Promise<void> {
  await waitForAgentsToStop(session)
  const patch = { spec: { template: { spec: { nodeSelector: { [pausedLabel]: null } } } } }
  await session.tools.kubectl(['patch', 'daemonset', cleanupName, `--patch=${JSON.stringify(patch)}`])
  const { ready, failed, ...result } = await waitForPods(session, cleanupName, 'Nodes restored')
  if (ready.length === 0 && failed.length > 0) throw new InstallProblems(failed)
  const skipped = [...result.skipped, ...failed]
  session.report(`Cleaned up ${ready.length} of ${ready.length + skipped.length} nodes.`)
  const hint = 'to remove its mirror entries, pins and keys, see docs/install/uninstall.md'
  session.warn(skipped.map((finding) => ({ ...finding, detail: `${finding.detail}; ${hint}` })))
}

async function waitForAgentsToStop({ tools, timeoutMs, progress, warn }: InstallerSession): Promise<void> {
  for (const deadline = AbortSignal.timeout(timeoutMs); ; await tools.pause()) {
    const [nodes, pods] = await Promise.all([
      listNodes(tools),
      tools.listNamed<PodObject>('pods', 'starling'),
    ])
    const withPod = new Set(pods.map(nodeOf))
    const running = nodes.filter(({ name, isReady }) => isReady && withPod.has(name))
    if (running.length === 0) return
    progress(`Pods still running: ${running.length}`)
    if (!deadline.aborted) continue
    const detail = "the pod does not stop, so it may write hosts.toml again; check the node's kubelet"
    return warn(running.map(({ name }) => ({ code: 'POD_FAILED', node: name, detail })))
  }
}
