/** `kubectl starling`. Each command loads only its own code, because every call pays for the start. */
import { adviseFor } from '../../../base/core/advice.ts'
import { version } from '../../../base/system/version.ts'
import type { CliContext } from '../context.ts'
import { pluginCommands, pluginUsage } from '../plugin-commands.ts'
import { parseCommandLine, reportError } from '../program.ts'
import { type CommandLine, readCommandLine } from './command-line.ts'

/** Runs one command line, without the two leading words of `process.argv`. Never throws; sets the exit code. */
export async function main(argv: readonly string[], context: CliContext): Promise<void> {
  try {
    await run(readCommandLine(argv), context)
  } catch (error) {
    reportError(error, context)
  }
}

async function run(line: CommandLine, context: CliContext): Promise<void> {
  const { command, words, namespace, nodes, wantsHelp } = line
  adviseFor({ namespace })
  if (command === undefined) return context.write(pluginUsage)
  if (command === '--version') return context.write(`kubectl-starling ${version}\n`)
  const [runner] = pluginCommands.get(command) ?? []
  if (runner === undefined) throw (await import('./help.ts')).unknownCommand(command)
  if (runner === 'pod') {
    if (wantsHelp) return (await import('./help.ts')).printPodHelp([command, ...words], context)
    return (await import('./in-pod.ts')).runInPod(command, line, context)
  }
  const { createPlugin } = await import('./program.ts')
  const common = wantsHelp
    ? ['--help']
    : [`--namespace=${namespace}`, ...nodes.map((node) => `--node=${node}`)]
  await parseCommandLine(createPlugin(context, line.kubectlOptions), [command, ...common, ...words], context)
}
