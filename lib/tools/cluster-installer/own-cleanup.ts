// The cleanup of the nodes with this version's program: for a purge, which the release's version may lack, and for a release that is gone.

import { readFacts } from './install.ts'
import { createNamespace } from './namespace.ts'
import type { HelmRelease, InstallFacts, InstallPlan } from './plan/facts.ts'
import type { DaemonSetObject } from './plan/objects.ts'
import { chartPermissions } from './plan/permissions.ts'
import { inspectionRequest, planInstall } from './plan/plan.ts'
import { type Footprint, footprintOf, ownCleanupDaemonSet, withProgramOf } from './plan/task-pods.ts'
import { type ChartValues, managesHosts } from './plan/values.ts'
import { inspectNodes, requirePermissions } from './preflight.ts'
import { storeProgram } from './program.ts'
import { type GivenValues, renderRelease } from './release.ts'
import { type InstallerSession, InstallProblems } from './session.ts'
import { startTask } from './start-task.ts'
import { noNode } from './wait-for-agents.ts'

/** The DaemonSet that shows on which nodes and with which image Starling has run: the agents', or the cleanup of an earlier run. */
export interface KnownInstallation {
  readonly daemonSet: DaemonSetObject
  readonly footprint: Footprint
}

export interface OwnCleanup {
  readonly dataDir: string
  /** Stores the program and the paused cleanup. @throws StarlingError INSTALL_FAILED, and then leaves nothing behind */
  store(): Promise<void>
}

/**
 * Changes nothing. Without `known`, the cleanup finds the nodes and their paths as an installation with the same values would.
 * @throws StarlingError INSTALL_FAILED, USAGE
 */
export async function planOwnCleanup(
  session: InstallerSession,
  release: HelmRelease | undefined,
  known: KnownInstallation | undefined,
  options: GivenValues & { readonly purges: boolean },
): Promise<OwnCleanup> {
  const { tools } = session
  const { program, isNewNamespace, ...start } = await readFacts(session, options, release)
  // The plan refuses some nodes only for a mirror of all registries. An earlier version may have run there, and the cleanup mirrors nothing.
  const given = { ...start.facts.given, mirrors: { 'docker.io': {} } }
  const facts = { ...start.facts, given, addsMirrors: false, release: undefined }
  const draft = planInstall(facts)
  const { agent } = await renderRelease(tools, undefined, draft.values)
  await requirePermissions(tools, chartPermissions([], isNewNamespace))

  async function createTask(): Promise<void> {
    const { daemonSet, footprint } = known ?? (await findInstallation(session, facts, draft, agent))
    // The nodes have the installation's image, also in an air gap. Each of Starling's images includes Node.js.
    const isImageGiven = options.given.image !== undefined
    const { image } = (isImageGiven ? agent : daemonSet).spec.template.spec.containers[0]
    const task = ownCleanupDaemonSet(withProgramOf(agent, daemonSet, image), footprint, options.purges)
    await startTask(tools, task, daemonSet)
  }

  return {
    dataDir: known?.footprint.dataDir ?? String(draft.effective.dataDir),
    async store() {
      if (isNewNamespace) await createNamespace(tools, 'uninstall')
      const created: string[] = []
      try {
        if (!draft.values.image?.repository)
          await storeProgram(tools, program, (names) => created.push(...names))
        await createTask()
      } catch (error) {
        const undo = tools.uninterruptible()
        if (isNewNamespace) await undo.delete('namespace', [tools.namespace], '--wait=false')
        else await undo.delete('configmap', created)
        throw error
      }
    },
  }
}

/** A node that cannot be inspected stays selected, so that the cleanup reports it. */
async function findInstallation(
  session: InstallerSession,
  facts: InstallFacts,
  draft: InstallPlan,
  inspector: DaemonSetObject,
): Promise<KnownInstallation> {
  session.report("Inspecting the nodes for containerd's paths. This includes the download of the image.")
  const { skipped, ...results } = await inspectNodes(
    session,
    inspector,
    inspectionRequest(facts),
    facts.nodes,
  )
  if (results.inspections.size === 0) throw new InstallProblems([...results.failures, ...skipped, noNode])
  const { values, effective } = planInstall({ ...facts, ...results })
  const usedPaths = managesHosts(effective) ? (['socket', 'certsDir'] as const) : (['socket'] as const)
  // One DaemonSet has one set of paths, so the installation has skipped these nodes too.
  const differing = [...results.inspections].flatMap(([node, { paths }]) =>
    usedPaths.some((key) => paths[key] !== effective.containerd?.[key]) ? node : [],
  )
  const placed: ChartValues = {
    ...values,
    skippedNodes: [...(draft.values.skippedNodes ?? []), ...differing],
  }
  const { agent } = await renderRelease(session.tools, undefined, placed)
  return { daemonSet: agent, footprint: footprintOf(agent, values) }
}
