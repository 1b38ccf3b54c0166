import { isDeepStrictEqual } from 'node:util'
import { version } from '../../base/system/version.ts'
import { createNamespace, hasNamespace } from './namespace.ts'
import { finishPause, reportPaused } from './pause.ts'
import { pauseWarnings } from './pause-warnings.ts'
import type { HelmRelease, InstallFacts, InstallPlan, RequiredPath } from './plan/facts.ts'
import { retainLayersOf } from './plan/layer-values.ts'
import { manualChanges } from './plan/manual-changes.ts'
import { shareAllOption } from './plan/mirror-values.ts'
import type { DaemonSetObject, KubeEvent, KubeObject, PodObject } from './plan/objects.ts'
import { oldPodProblems } from './plan/old-pods.ts'
import { isPaused, isPausedByCommand, pausedValues, resumedValues } from './plan/paused.ts'
import { chartPermissions, installerPermissions } from './plan/permissions.ts'
import { inspectionRequest, planInstall } from './plan/plan.ts'
import { type PodEffect, podEffect } from './plan/pod-effect.ts'
import { sharedRegistries } from './plan/registry-policy.ts'
import { requiredPaths } from './plan/required-paths.ts'
import { restartFindings } from './plan/restarts.ts'
import { roleChanges } from './plan/role-changes.ts'
import { hasNeverStarted, nodeOf, podProblem } from './plan/rollout.ts'
import { peerPortsText } from './plan/values.ts'
import { inspectNodes, refuseSecondInstallation, requirePermissions } from './preflight.ts'
import { type PackedProgram, packOwnProgram, prunePrograms, storeProgram, unusedParts } from './program.ts'
import {
  appliedObjects,
  applyRelease,
  computedValues,
  findAgent,
  findRelease,
  type GivenValues,
  isAgent,
  programsInHistory,
  readChart,
  removePausedNodeName,
  renderRelease,
  requireSameRelease,
} from './release.ts'
import { removeLeftovers } from './remove-leftovers.ts'
import { reportMissingLayers } from './repair/repair.ts'
import { type InstallerSession, InstallProblems } from './session.ts'
import type { ClusterTools } from './tools.ts'
import { deliverSettings, verifyHealth, verifyTransfer } from './verify.ts'
import { noNode, retryFailedPods, waitForAgents } from './wait-for-agents.ts'
import { listNodes } from './wait-for-pods.ts'

export interface PlannedPods {
  readonly image: string
  readonly effect: PodEffect
  /** If the plan pauses running pods, a line about everything that would stop working. */
  readonly warnings: readonly string[]
  /** The permissions that an existing release gains or loses. */
  readonly permissions?: readonly string[]
}

export interface ClusterInstallOptions extends GivenValues {
  /** `server` stops after the plan. `client` also skips the inspection, and so creates nothing. */
  readonly dryRun: 'server' | 'client' | undefined
  showPlan(plan: InstallPlan, facts: InstallFacts, pods: PlannedPods): void
}

/**
 * Installs or upgrades the release. Each run starts from the cluster's state, so it continues an interrupted one.
 * @throws StarlingError INSTALL_FAILED, USAGE
 */
export async function installOnCluster(
  session: InstallerSession,
  options: ClusterInstallOptions,
): Promise<void> {
  const { tools } = session
  const start = await readFacts(session, options)
  const plan = await inspectAndPlan(session, start, options, {
    undo: (created) => undoPreparation(tools.uninterruptible(), start.isNewNamespace, created),
    isApplied: true,
    previous: start.facts.release && (await appliedObjects(tools, start.facts.release)),
  })
  if (plan === undefined) return
  await requireSameRelease(tools, start.found)
  await rollOut(session, start.facts, plan)
}

interface InstallStart {
  readonly facts: InstallFacts
  readonly program: PackedProgram
  readonly isNewNamespace: boolean
  /** The release as it was read, without the adjustment for a pause. */
  readonly found: HelmRelease | undefined
}

interface PlanUse {
  /** Whether this run applies the plan, and so keeps the namespace and the program of the inspection. */
  readonly isApplied: boolean
  /** Removes them otherwise. `created` names the program's new ConfigMaps. */
  undo(created: readonly string[]): Promise<void>
  /** The manifests that the plan replaces. */
  readonly previous: readonly KubeObject[] | undefined
}

/**
 * Inspects the nodes, and shows the plan.
 * @returns undefined after a dry run
 * @throws StarlingError INSTALL_FAILED, USAGE
 */
export async function inspectAndPlan(
  session: InstallerSession,
  { facts, program, isNewNamespace }: InstallStart,
  options: ClusterInstallOptions,
  { isApplied, undo, previous }: PlanUse,
): Promise<InstallPlan | undefined> {
  const { tools } = session
  const { release } = facts
  const draft = planInstall(facts)
  if (draft.problems.length > 0) throw new InstallProblems(draft.problems)
  const drafted = await renderRelease(tools, release, draft.values)
  // A dry run proceeds, because its inspection downloads the new image while the old pods still serve it.
  const oldPods = oldPodProblems(await tools.listNamed<PodObject>('pods', 'starling'))
  if (oldPods.length > 0 && options.dryRun === undefined) throw new InstallProblems(oldPods)
  session.warn(oldPods)
  const running = await findAgent(tools)
  const podsOf = async ({ agent, objects }: typeof drafted): Promise<PlannedPods> => {
    const staysPaused = isPausedByCommand(running) && !(isApplied && facts.endsPause)
    const effect = staysPaused ? 'stay paused' : podEffect(running, previous?.find(isAgent), agent)
    const warnings = effect === 'stop' && running ? await pauseWarnings(tools, running) : []
    const permissions = previous ? roleChanges(previous, objects) : []
    return { image: agent.spec.template.spec.containers[0].image, effect, warnings, permissions }
  }
  await requirePermissions(tools, chartPermissions(isApplied ? drafted.objects : [], isNewNamespace))
  if (options.dryRun === 'client') return void options.showPlan(draft, facts, await podsOf(drafted))

  await session.confirm('Inspect the nodes of this cluster with temporary pods?')
  session.report('Inspecting the nodes. This includes the download of the image.')
  if (isNewNamespace) await createNamespace(tools)
  let plan: InstallPlan | undefined
  const created: string[] = []
  try {
    if (!draft.values.image?.repository) await storeProgram(tools, program, (names) => created.push(...names))
    let result = await inspectFor(session, facts, drafted.agent, requiredPaths(drafted))
    // The inspection can move the required paths, for example to the actual data directory of K3s.
    if (!isDeepStrictEqual(requiredPaths(result.planned), requiredPaths(drafted)))
      result = await inspectFor(session, facts, drafted.agent, requiredPaths(result.planned))
    const { skipped, inspected, proposed, planned } = result
    session.warn([
      ...skipped,
      ...proposed.warnings,
      ...(running && isApplied ? manualChanges(running, planned.agent) : []),
    ])
    options.showPlan(proposed, inspected, await podsOf(planned))
    if (proposed.problems.length > 0) throw new InstallProblems(proposed.problems)
    if (options.dryRun !== undefined) return undefined
    if (isApplied) await session.confirm('Apply this plan?')
    plan = proposed
  } finally {
    if (plan === undefined || !isApplied) await undo(created)
  }
  return plan
}

/**
 * Inspects the nodes once, and renders the resulting plan.
 * @throws InstallProblems if no node could be inspected
 */
async function inspectFor(
  session: InstallerSession,
  facts: InstallFacts,
  agent: DaemonSetObject,
  required: readonly RequiredPath[],
) {
  const request = { ...inspectionRequest(facts), requiredPaths: required }
  const { skipped, ...results } = await inspectNodes(session, agent, request, facts.nodes)
  const inspected = { ...facts, ...results }
  const proposed = planInstall(inspected)
  if (results.inspections.size === 0)
    throw new InstallProblems(
      results.failures.length > 0 ? results.failures : [...skipped, ...proposed.warnings, noNode],
    )
  const planned = await renderRelease(session.tools, facts.release, proposed.values)
  return { skipped, inspected, proposed, planned }
}

/** @param written the release in a directory, which takes the place of Helm's */
export async function readFacts(
  session: InstallerSession,
  { given, addsMirrors, endsPause }: GivenValues,
  written?: HelmRelease,
): Promise<InstallStart> {
  const { tools } = session
  await requirePermissions(tools, installerPermissions(tools.namespace))
  const isNewNamespace = !(await hasNamespace(session))
  const found = written ?? (await findRelease(tools))
  await refuseSecondInstallation(tools, found)
  const [program, chart, nodes, pods, running] = await Promise.all([
    packOwnProgram(tools),
    readChart(),
    listNodes(tools),
    tools.listNamed<PodObject>('pods', 'starling'),
    findAgent(tools),
  ])
  // The DaemonSet's node selector can be paused or resumed without a change of the release's values. The values are therefore adjusted
  // to that selector, so that this run neither ends nor starts a pause.
  const hasPauseLabel = found !== undefined && isPaused(found.values, written ? undefined : running)
  const release =
    found && (hasPauseLabel || isPaused(found.values))
      ? { ...found, values: (hasPauseLabel ? pausedValues : resumedValues)(found.values) }
      : found
  const wasPaused = hasPauseLabel || isPausedByCommand(running)
  // A paused node still holds its data, so the plan treats it like one that runs Starling.
  const pausedNodes = nodes.filter(({ name }) => wasPaused && !found?.values.skippedNodes?.includes(name))
  const portsOf = ({ spec }: PodObject) => [
    ...(spec.containers[0].ports ?? []).map(({ containerPort }) => containerPort),
    release?.values.ports?.plain ?? 0,
  ]
  const facts = {
    ...chart,
    program: { digest: program.digest, parts: program.parts.length, version },
    given,
    addsMirrors,
    endsPause,
    release,
    computed: found && !written ? await computedValues(tools, found) : undefined,
    nodes,
    ownPorts: new Map<string, readonly number[]>([
      ...pausedNodes.map(({ name }) => [name, []] as const),
      ...pods.filter((pod) => !podProblem(pod)).map((pod) => [nodeOf(pod), portsOf(pod)] as const),
    ]),
    neverStarted: new Set(pods.filter(hasNeverStarted).map(nodeOf)),
    inspections: new Map(),
  }
  return { facts, program, isNewNamespace, found }
}

/** Deletes only this run's objects. Any other stored program may be in use by a directory's installation. */
async function undoPreparation(
  tools: ClusterTools,
  isNewNamespace: boolean,
  created: readonly string[],
): Promise<void> {
  // Another run may have installed the release while this one waited for confirmation.
  const release = await findRelease(tools)
  if (release === undefined && isNewNamespace)
    return tools.delete('namespace', [tools.namespace], '--wait=false')
  await tools.delete(
    'configmap',
    unusedParts(created, release ? await programsInHistory(tools, release) : []),
  )
}

async function rollOut(session: InstallerSession, facts: InstallFacts, plan: InstallPlan): Promise<void> {
  const { release } = facts
  const { tools } = session
  if (release === undefined) await removeLeftovers(session)
  const pods = await tools.listNamed<PodObject>('pods', 'starling')
  for (const warning of await applyRelease(tools, release, plan.values)) session.report(warning)
  await retryFailedPods(tools, pods)
  session.report('Applied the Helm release.')
  const agent = await findAgent(tools)
  const staysPaused = isPausedByCommand(agent) && !facts.endsPause
  if (agent && isPausedByCommand(agent) && !staysPaused) await removePausedNodeName(tools, agent)
  if (staysPaused || isPaused(plan.values))
    return agent && pods.length > 0 ? finishPause(session, agent, pods) : reportPaused(session)
  const onStall = () => reportRestarts(session, pods)
  await verifyRollout(session, facts, plan, onStall).finally(onStall)
}

/** A restart explains a slow rollout or a failed verification. Never throws, because that would hide the failure itself. */
async function reportRestarts(
  { tools, warn }: InstallerSession,
  earlier: readonly PodObject[],
): Promise<void> {
  const [pods, kills] = await Promise.all([
    tools.listNamed<PodObject>('pods', 'starling').catch(() => []),
    tools.list<KubeEvent>('events', '--field-selector=reason=Killing').catch(() => []),
  ])
  const findings = restartFindings(earlier, pods, kills)
  if (findings.length > 0) warn(findings)
}

async function verifyRollout(
  session: InstallerSession,
  { release, nodes }: InstallFacts,
  plan: InstallPlan,
  onStall: () => Promise<void>,
): Promise<void> {
  const { tools } = session
  const ready = await waitForAgents(session, plan.values.skippedNodes ?? [], plan.excusedNodes, onStall)
  if (release !== undefined) await prunePrograms(tools, await programsInHistory(tools, release))
  if (sharedRegistries(plan.effective).length === 0) {
    await deliverSettings(tools)
    // The nodes then do not connect to each other, so there is nothing to verify.
    return session.report(`Starling shares no registry. To share all, add ${shareAllOption}`)
  }
  session.warn(await verifyHealth(session, ready))
  // A kubelet under pressure deletes unused images, such as the one for this test.
  const calm = ready.filter(({ node }) => nodes.find(({ name }) => name === node)?.pressure === undefined)
  await verifyTransfer(session, calm.length > 1 ? calm : ready, peerPortsText(plan.effective))
  if (retainLayersOf(plan.effective) === true) await reportMissingLayers(session, plan.effective)
}
