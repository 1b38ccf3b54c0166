import { advice } from '../../base/core/advice.ts'
import { bootSecretName } from '../../base/core/boot-entry.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { cleanNodes } from './clean-nodes.ts'
import { listImports } from './dependents.ts'
import { isFromDirectory } from './manifest-files.ts'
import { hasNamespace, namespaceCreator } from './namespace.ts'
import { type KnownInstallation, planOwnCleanup } from './own-cleanup.ts'
import type { HelmRelease } from './plan/facts.ts'
import type { DaemonSetObject } from './plan/objects.ts'
import { installerPermissions } from './plan/permissions.ts'
import {
  cleanupDaemonSet,
  cleanupName,
  footprintOf,
  inspectionName,
  isPurge,
  secretOf,
  storedFootprint,
  withSelectorOf,
} from './plan/task-pods.ts'
import { operatorSecretOf } from './plan/values.ts'
import { refuseSecondInstallation, requirePermissions } from './preflight.ts'
import { prunePrograms } from './program.ts'
import {
  type ClusterKeys,
  findKeys,
  importsConfigMap,
  removeEmptyNamespace,
  requireOnlyInstallation,
} from './purge.ts'
import {
  appliedObjects,
  findAgent,
  findRelease,
  type GivenValues,
  isAgent,
  requireSameRelease,
} from './release.ts'
import { findLeftovers, removeLeftovers } from './remove-leftovers.ts'
import type { InstallerSession } from './session.ts'
import { startTask } from './start-task.ts'
import type { ClusterTools } from './tools.ts'

export interface ClusterRemoval {
  /** Undefined if only its remains are left. */
  readonly release: HelmRelease | undefined
  /** The Secret that the agents use. */
  readonly keysSecret: string | undefined
  readonly dataDir: string | undefined
  /** The names of the pinned imports. Undefined if no pod can list them. */
  readonly imports: readonly string[] | undefined
  /** Set for a purge. */
  readonly purgedKeys: ClusterKeys | undefined
  /** Whether the namespace is deleted, unless it has other content. */
  readonly removesNamespace: boolean
}

export interface ClusterUninstallOptions extends GivenValues {
  readonly dryRun: boolean
  readonly purges: boolean
  showPlan(removal: ClusterRemoval): void
}

/**
 * Removes the release, and then restores hosts.toml and unpins Starling's image on every ready node. A stopping agent restores hosts.toml
 * too, but it keeps disabled default endpoints, and one that has crashed restores nothing. Each run continues an interrupted one.
 * @throws StarlingError INSTALL_FAILED, USAGE
 */
export async function uninstallFromCluster(
  session: InstallerSession,
  options: ClusterUninstallOptions,
): Promise<void> {
  const { tools } = session
  const { purges } = options
  await requirePermissions(tools, installerPermissions(tools.namespace))
  const creator = (await hasNamespace(session)) ? await namespaceCreator(tools) : 'uninstall'
  const removesNamespace = purges ? creator !== undefined : creator === 'uninstall'
  const { release, isHelm, agent, known } = await findInstallation(tools, options)
  // The cluster-scoped objects outlast a deleted namespace, and show that its nodes were never cleaned.
  const orphans = release === undefined ? ((await findLeftovers(tools))?.objects ?? []) : []
  const needsOwnCleanup = purges || orphans.some(({ metadata }) => metadata.namespace === undefined)
  if (needsOwnCleanup) await requireOnlyInstallation(tools, agent?.metadata.name, purges)
  const own = needsOwnCleanup ? await planOwnCleanup(session, release, known, options) : undefined
  const operatorSecret = operatorSecretOf(release?.values ?? options.given) ?? known?.footprint.operatorSecret
  const keysSecret = agent ? secretOf(agent, 'authority') : operatorSecret
  const purgedKeys = purges
    ? await findKeys(tools, isHelm ? keysSecret : undefined, operatorSecret)
    : undefined
  const hasPlan = release !== undefined || own !== undefined
  if (hasPlan) {
    const dataDir = own?.dataDir ?? known?.footprint.dataDir
    const imports = await listImports(tools)
    options.showPlan({ release, keysSecret, dataDir, imports, purgedKeys, removesNamespace })
  } else
    session.report(
      `The namespace ${tools.namespace} has no release of Starling. To delete its data on the nodes, run ${advice.plugin('uninstall --purge')}`,
    )
  if (options.dryRun) return
  if (purges) await session.confirm('Delete all of this permanently?', { isRequired: true })
  else if (hasPlan) await session.confirm('Uninstall Starling?')
  await requireSameRelease(tools, isHelm ? release : undefined)
  // Another installation may have appeared during the prompt.
  if (needsOwnCleanup) await requireOnlyInstallation(tools, agent?.metadata.name, purges)

  // The cleanup is stored before the release disappears, so that an interrupted run can continue.
  if (own !== undefined) await own.store()
  else if (agent !== undefined) await startTask(tools, cleanupDaemonSet(agent, release?.values), agent)
  if (release !== undefined) {
    // A release of 0.16.0 has a hook, which would run beside the stored cleanup.
    if (isHelm) await tools.uninterruptible().helm(['uninstall', release.name, '--no-hooks'])
    else await tools.uninterruptible().delete('daemonset', [release.name])
    session.report(isHelm ? 'Removed the Helm release.' : 'Removed the DaemonSet.')
  }
  // Copies of the boot keys remain in the node pools' user data, and must not work after a later installation.
  await tools.delete('secret', [bootSecretName, ...(purgedKeys?.deleted ?? [])])
  if (purges) await tools.delete('configmap', [importsConfigMap])
  const cleanup = await tools.find<DaemonSetObject>('daemonset', cleanupName)
  if (cleanup !== undefined) await cleanNodes(session, cleanup)
  await tools.delete('daemonset', [cleanupName, inspectionName])
  await prunePrograms(tools, [])
  if (!(await removeLeftovers(session)) && release !== undefined && !isHelm) {
    const detail =
      "this account may not list the directory's other objects; run the command again as a cluster administrator"
    session.warn([{ code: 'PERMISSION_MISSING', detail }])
  }
  if (removesNamespace && cleanup !== undefined) await removeEmptyNamespace(session)
}

/** @throws StarlingError INSTALL_FAILED, or USAGE if the options contradict the cluster's state */
async function findInstallation(tools: ClusterTools, { purges, given }: ClusterUninstallOptions) {
  const ofHelm = await findRelease(tools)
  const applied = ofHelm && (await appliedObjects(tools, ofHelm)).find(isAgent)
  const live = (await findAgent(tools)) ?? applied
  const release = ofHelm ?? (live && releaseOfDirectory(live))
  await refuseSecondInstallation(tools, release)
  const agent = live && withSelectorOf(applied ?? live, live)
  const stored = await tools.find<DaemonSetObject>('daemonset', cleanupName)
  if (stored !== undefined && isPurge(stored) && !purges)
    throw new StarlingError('USAGE', 'an earlier purge has not finished', {
      hint: `run ${advice.plugin('uninstall --purge')}, or to cancel it, kubectl delete daemonset ${cleanupName} -n ${tools.namespace}`,
    })
  const { image: _image, program: _program, ...settings } = given
  const hasSettings = Object.keys(settings).length > 0
  if (hasSettings && release !== undefined)
    throw new StarlingError('USAGE', 'the release still exists, and has its own values', {
      hint: 'omit --set and --values',
    })
  const daemonSet = agent ?? (hasSettings ? undefined : stored)
  const footprint = agent ? footprintOf(agent, release?.values) : stored && storedFootprint(stored)
  const known: KnownInstallation | undefined = daemonSet && footprint && { daemonSet, footprint }
  return { release, isHelm: ofHelm !== undefined, agent, known }
}

/** The values of such an installation exist only in its directory. */
function releaseOfDirectory(agent: DaemonSetObject): HelmRelease | undefined {
  const { name, labels } = agent.metadata
  return isFromDirectory(agent)
    ? { name, version: labels?.['app.kubernetes.io/version'] ?? '', values: {} }
    : undefined
}
