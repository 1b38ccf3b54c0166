// `pause` and `resume`, which need neither Helm nor a running pod. plan/paused.ts describes the two kinds of pause.

import { advice } from '../../base/core/advice.ts'
import { describeError, StarlingError, StarlingErrors } from '../../base/core/errors.ts'
import { pauseWarnings } from './pause-warnings.ts'
import type { InstallFinding } from './plan/facts.ts'
import type { DaemonSetObject, PodObject } from './plan/objects.ts'
import { hasPauseLabel, hasStoppedPods, pausedLabel, pausedNodeName } from './plan/paused.ts'
import { isPodReady, nodeOf } from './plan/rollout.ts'
import { cleanupName, withdrawalDaemonSet } from './plan/task-pods.ts'
import { findAgent } from './release.ts'
import { type InstallerSession, InstallProblems } from './session.ts'
import { startTask } from './start-task.ts'
import type { ClusterTools } from './tools.ts'
import { waitForAgents, waitForAgentsToStop } from './wait-for-agents.ts'
import { waitForPods } from './wait-for-pods.ts'

const fieldManager = 'starling-pause'
/** The cause of a crash can also prevent the withdrawal, and the operator is waiting. */
const withdrawalTimeoutMs = 60_000

export interface PauseOptions {
  readonly dryRun: boolean
  showPlan(facts: readonly (readonly [name: string, value: string])[]): void
  showWarning(line: string): void
}

/** @throws InstallProblems */
export async function pauseCluster(
  session: InstallerSession,
  agent: DaemonSetObject,
  options: PauseOptions,
): Promise<void> {
  const { tools } = session
  const wasPaused = hasStoppedPods(agent)
  options.showPlan([
    [
      'pods',
      wasPaused
        ? 'none, because Starling is already paused'
        : 'all stop, so nodes pull directly from their registries',
    ],
    ['keeps', 'the settings, keys, imports and kept copies'],
  ])
  if (!wasPaused) for (const line of await pauseWarnings(tools, agent)) options.showWarning(line)
  if (options.dryRun) return
  await session.confirm('Pause Starling?')
  const pods = await tools.listNamed<PodObject>('pods', 'starling')
  if (!wasPaused) await patchPods(tools, agent, { nodeName: pausedNodeName })
  await finishPause(session, agent, pods)
}

/** Merges fields into the pods' template. The UID makes this fail if the kubeconfig has selected another cluster during the prompt. */
async function patchPods(tools: ClusterTools, { metadata }: DaemonSetObject, spec: object): Promise<void> {
  const patch = JSON.stringify({ metadata: { uid: metadata.uid }, spec: { template: { spec } } })
  await tools
    .kubectl([
      'patch',
      'daemonset',
      metadata.name,
      `--field-manager=${fieldManager}`,
      '--type=merge',
      `--patch=${patch}`,
    ])
    .catch((error: unknown) => {
      if (!describeError(error).includes('cannot patch resource')) throw error
      const detail =
        "this account may not patch DaemonSets; grant that, or use a cluster administrator's --context"
      throw new InstallProblems([{ code: 'PERMISSION_MISSING', detail }])
    })
}

export const reportPaused = ({ report }: InstallerSession): void =>
  report(`Starling is paused. To start it, run ${advice.plugin('resume')}`)

/**
 * Waits until the pods of a paused DaemonSet have stopped, and removes the mirror entries that crashed ones have left.
 * @param pods its pods before the pause
 * @throws InstallProblems if a pod on a ready node does not stop
 */
export async function finishPause(
  session: InstallerSession,
  agent: DaemonSetObject,
  pods: readonly PodObject[],
): Promise<void> {
  const running = await waitForAgentsToStop(session)
  if (running.length > 0) throw new InstallProblems(running)
  session.report('Stopped the pods on all ready nodes.')
  const findingsFor = (some: readonly PodObject[], code: InstallFinding['code'], detail: string) =>
    some.map((pod) => ({ code, detail, node: nodeOf(pod) }))
  const remaining = await session.tools.listNamed<PodObject>('pods', 'starling')
  const unclean =
    agent.metadata.annotations?.['starling/withdraws'] === 'true'
      ? await withdrawMirror(session, agent)
      : findingsFor(
          pods.filter((pod) => !isPodReady(pod)),
          'POD_FAILED',
          'the pod was not ready',
        )
  const skipped = remaining.filter((pod) => !unclean.some(({ node }) => node === nodeOf(pod)))
  const findings = [
    ...unclean,
    ...findingsFor(
      skipped,
      'NODE_SKIPPED',
      'skipped: the node is not ready, or its kubelet does not run the pod',
    ),
  ]
  const effect = 'the mirror may remain in hosts.toml, but containerd skips it once the pod has stopped'
  session.warn(findings.map((finding) => ({ ...finding, detail: `${finding.detail}; ${effect}` })))
  reportPaused(session)
}

/** Never fails, because the pods have already stopped. @returns the problems of the nodes that may keep their entries */
async function withdrawMirror(session: InstallerSession, agent: DaemonSetObject): Promise<InstallFinding[]> {
  const { tools } = session
  try {
    await startTask(tools, withdrawalDaemonSet(agent), agent).catch((error: unknown) => {
      // An administrator of one namespace may not create the task's quota, which only some clusters need.
      if (!/resourcequotas/i.test(describeError(error))) throw error
    })
    const timeoutMs = Math.min(session.timeoutMs, withdrawalTimeoutMs)
    const { skipped, failed } = await waitForPods({ ...session, timeoutMs }, cleanupName, 'Nodes checked')
    return [...failed, ...skipped]
  } catch (error) {
    tools.throwIfInterrupted()
    return error instanceof InstallProblems
      ? [...error.problems]
      : [{ code: 'POD_REJECTED', detail: describeError(error) }]
  } finally {
    // A later `resume` also deletes it.
    await tools
      .uninterruptible()
      .delete('daemonset', [cleanupName])
      .catch(() => {})
  }
}

/** @throws InstallProblems */
export async function resumeCluster(
  session: InstallerSession,
  agent: DaemonSetObject,
  options: PauseOptions,
): Promise<void> {
  const isPaused = hasStoppedPods(agent)
  if (isPaused) options.showPlan([['pods', 'all start']])
  else session.report('Starling is not paused.')
  if (options.dryRun) return
  if (isPaused) {
    await session.confirm('Resume Starling?')
    await endPause(session, agent)
  }
  await waitForAgents(session, []).catch((error: unknown) => {
    if (!(error instanceof InstallProblems)) throw error
    const fixes = `to correct a setting, run ${advice.plugin('install')}; to stop the pods again, run ${advice.plugin('pause')}`
    throw new StarlingErrors([error, new StarlingError('INSTALL_FAILED', fixes)])
  })
}

async function endPause({ tools, warn }: InstallerSession, agent: DaemonSetObject): Promise<void> {
  // After an interrupted pause, it would remove the new pods' entries.
  if ((await tools.find('daemonset', cleanupName)) !== undefined)
    await tools.delete('daemonset', [cleanupName])
  if (!hasPauseLabel(agent)) return patchPods(tools, agent, { nodeName: null })
  await patchPods(tools, agent, { nodeName: null, nodeSelector: { [pausedLabel]: null } })
  const code = 'CHANGED_OUTSIDE_HELM'
  // The controller may change the list of owners between the two requests.
  await disownSelector(tools)
    .catch(() => disownSelector(tools))
    .catch(() => warn([{ code, detail: 'the next helm upgrade may need --force-conflicts' }]))
  const fix =
    agent.metadata.annotations?.['starling/from-directory'] === 'true'
      ? `run ${advice.plugin('install --output-dir DIRECTORY --set paused=false')}, and commit the result`
      : `set it to false, or run ${advice.plugin('install')}`
  warn([
    {
      code,
      detail: `the chart value paused is still true, so Helm or a GitOps controller can pause Starling again; ${fix}`,
    },
  ])
}

/** A patch takes the node selector from Helm, whose next change of it would then fail with a conflict. A field without an owner has none. */
async function disownSelector(tools: ClusterTools): Promise<void> {
  const { name = '', managedFields = [] } = (await findAgent(tools))?.metadata ?? {}
  const index = managedFields.findIndex(({ manager }) => manager === fieldManager)
  if (index === -1) return
  const path = `/metadata/managedFields/${index}`
  const patch = [
    { op: 'test', path: `${path}/manager`, value: fieldManager },
    { op: 'remove', path },
  ]
  await tools.kubectl(['patch', 'daemonset', name, '--type=json', `--patch=${JSON.stringify(patch)}`])
}
