import { ClusterTools } from '../../cluster-installer/tools.ts'
import type { CliContext } from '../context.ts'
import type { CommandLine } from './command-line.ts'
import { type PodCommand, podFor, runAttached } from './pod-command.ts'
import { untilInterrupted } from './session.ts'

/** The commands that also have work on the workstation. */
const adapted: Readonly<Record<string, (call: PodCommand) => Promise<void>>> = {
  status: async (call) => (await import('./status.ts')).showStatus(call),
  dashboard: async (call) => (await import('./dashboard.ts')).serveDashboard(call),
  spread: async (call) => (await import('./spread.ts')).spread(call),
  export: async (call) => (await import('./export.ts')).exportImages(call),
  'support-bundle': async (call) => (await import('./support-bundle.ts')).saveBundle(call),
}

/** Runs the command of `starling` that has this name in one pod. */
export function runInPod(command: string, line: CommandLine, context: CliContext): Promise<void> {
  return untilInterrupted(context, async (signal) => {
    const { namespace, kubectlOptions, words, nodes } = line
    const tools = new ClusterTools(namespace, { options: kubectlOptions, files: [] }, signal)
    const call = { tools, context, command, words, nodes }
    await (adapted[command]?.(call) ?? runAttached(call, await podFor(call), words))
  })
}
