import { hasStoppedPods } from '../../cluster-installer/plan/paused.ts'
import { exitCodes } from '../context.ts'
import { printable } from '../output.ts'
import { agentPods, daemonSetsIn, rolloutReport } from './agent-pods.ts'
import { takeOptions } from './command-line.ts'
import { choosePod, listObjects, pauseMessage } from './find-pod.ts'
import { type PodCommand, podFor, runAttached } from './pod-command.ts'
import { note, query } from './session.ts'

const resources = 'daemonsets,controllerrevisions,pods'

/** `kubectl starling status`. It adds the state of the rollout, which the nodes do not know. */
export async function showStatus(call: PodCommand): Promise<void> {
  const { tools, context, nodes } = call
  const { options, rest, valuesOf } = takeOptions(
    call.words,
    { '--cluster': 'flag', '--wait': 'optional' },
    'status',
  )
  if (nodes.length > 0 && options.length === 0) return runAttached(call, await podFor(call), rest)
  let objects = await listObjects(tools, resources, { showsStderr: true })
  if (daemonSetsIn(objects).some(hasStoppedPods)) return reportPause(call)
  const wait = valuesOf('--wait')
    .map((value) => value || '5m')
    .at(-1)
  let isRolledOut = true
  if (wait !== undefined) {
    for (const { metadata } of daemonSetsIn(objects)) {
      const args = ['rollout', 'status', `daemonset/${metadata.name}`, `--timeout=${wait}`]
      await using rollout = await tools.startKubectl(args, { stdout: process.stderr.fd })
      if ((await rollout.exitCode()) !== 0) isRolledOut = false
    }
    objects = await listObjects(tools, resources)
  }
  // An administrator of one namespace may not list Nodes.
  const listed = await query(tools, ['get', 'nodes', '--output=name']).catch(() => '')
  const { lines, isComplete } = rolloutReport(objects, listed.match(/(?<=^node\/).+/gm) ?? [])
  for (const line of lines) context.note(printable(line))
  const pod = await choosePod(call, agentPods(objects), nodes.at(-1))
  // Most settings change without a rollout, and the kubelets deliver them up to two minutes later.
  const revisions = daemonSetsIn(objects).flatMap(
    ({ metadata }) => metadata.annotations?.['starling/config-revision'] ?? [],
  )
  const isHealthy = isRolledOut && isComplete
  await runAttached(call, pod, [
    '--cluster',
    ...(wait !== undefined && isRolledOut ? [`--wait=${wait}`] : []),
    ...(isHealthy ? [] : ['--pods-not-ready']),
    // With several releases in the namespace, no single revision applies.
    ...(revisions.length === 1 ? [`--revision=${revisions[0]}`] : []),
    ...rest,
  ])
  if (!isHealthy) context.setExitCode(exitCodes.failed)
}

function reportPause(call: PodCommand): void {
  const { context, words } = call
  const isJson = words.some((word) => word.includes('json'))
  if (isJson) note(call, pauseMessage())
  context.write(`${isJson ? '{"paused":true}' : pauseMessage()}\n`)
  context.setExitCode(exitCodes.failed)
}
