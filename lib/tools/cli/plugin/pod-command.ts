import type { RunningTool, StreamOptions } from '../../cluster-installer/start-tool.ts'
import { execArgs } from '../../cluster-installer/tools.ts'
import type { AgentPod } from './agent-pods.ts'
import { choosePod, listPods } from './find-pod.ts'
import { CommandFailed, note, type PluginSession } from './session.ts'

/** A command of `starling` that the plugin runs in one pod. */
export interface PodCommand extends PluginSession {
  readonly command: string
  readonly words: readonly string[]
  /** The values of `--node`. */
  readonly nodes: readonly string[]
}

/** The results of these commands depend on the node. */
const nodeCommands = ['check', 'config', 'events', 'explain', 'export', 'pull', 'support-bundle']

/** The pod on the node of `--node`, or any. @throws StarlingError OPS_UNAVAILABLE */
export async function podFor(call: PodCommand): Promise<AgentPod> {
  const pod = await choosePod(call, await listPods(call.tools), call.nodes.at(-1))
  if (call.nodes.length === 0 && nodeCommands.includes(call.command))
    note(call, `using the node ${pod.node}; select another with --node`)
  return pod
}

/** Starts the command with these words, and with pipes for its input and output. */
export function startInPod(
  { tools, command }: PodCommand,
  pod: AgentPod,
  words: readonly string[],
  options: StreamOptions = {},
): Promise<RunningTool> {
  return tools.startKubectl(execArgs(pod.name, [command, ...words], '-i'), {
    stdin: 'pipe',
    stdout: 'pipe',
    ...options,
  })
}

/** @throws CommandFailed */
export async function requireSuccess(tool: RunningTool): Promise<void> {
  const exitCode = await tool.exitCode()
  if (exitCode !== 0) throw new CommandFailed(exitCode)
}

/** Runs the command with these words, on the plugin's own terminal. @throws CommandFailed */
export async function runAttached(
  { tools, command }: PodCommand,
  pod: AgentPod,
  words: readonly string[],
): Promise<void> {
  // Only a terminal passes Ctrl-C on to the command in the pod.
  const options = process.stdin.isTTY && process.stdout.isTTY ? ['-it'] : []
  await using kubectl = await tools.startKubectl(execArgs(pod.name, [command, ...words], ...options))
  await requireSuccess(kubectl)
}
