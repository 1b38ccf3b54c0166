import { Command, CommanderError } from 'commander'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import { adviseForProcess } from '../../base/system/deployment-kind.ts'
import { adoptHostProxy } from '../../base/system/host-proxy-file.ts'
import { version } from '../../base/system/version.ts'
import { type CliContext, exitCodeOf, exitCodes } from './context.ts'
import { pointToOwnHelp, requireKnownCommand } from './usage-errors.ts'

/** Creates the root of the command tree, without commands. */
export function emptyProgram(context: CliContext, name = 'starling'): Command {
  return new Command(name)
    .description('A peer-to-peer registry mirror for containerd clusters.')
    .version(version, '--version', 'print the version')
    .helpCommand(false)
    .configureHelp({ subcommandTerm: (command) => command.name() })
    .showSuggestionAfterError(true)
    .exitOverride()
    .configureOutput({
      writeOut: (text) => context.write(text),
      writeErr: (text) => context.note(text.trimEnd()),
    })
    .addHelpText(
      'after',
      '\nRun "starling COMMAND --help" for options and examples.\nExit codes: 0 success, 1 failure, 2 invalid usage or config, 3 node unreachable.',
    )
}

/** Runs one command line, without the two leading words of `process.argv`. Never throws; sets the exit code. */
export async function runProgram(
  program: Command,
  argv: readonly string[],
  context: CliContext,
): Promise<void> {
  adoptHostProxy(process.env)
  adviseForProcess()
  await parseCommandLine(program, argv, context)
}

/** Like `runProgram`, for a program that runs outside the cluster's nodes. */
export async function parseCommandLine(
  program: Command,
  argv: readonly string[],
  context: CliContext,
): Promise<void> {
  pointToOwnHelp(program, context)
  const words = argv[0] === 'help' ? [...argv.slice(1), '--help'] : argv
  try {
    requireKnownCommand(program, words)
    if (words.length === 0) program.outputHelp()
    else await program.parseAsync([...words], { from: 'user' })
  } catch (error) {
    if (error instanceof CommanderError) {
      context.setExitCode(error.exitCode === 0 ? exitCodes.ok : exitCodes.usage)
      return
    }
    reportError(error, context)
  }
}

/** Prints an error without a stack, and sets its exit code. */
export function reportError(error: unknown, context: CliContext): void {
  const lines = describeError(error).split('\n')
  for (const line of lines) {
    const hasPlace = error instanceof StarlingError && error.position !== undefined
    context.note(hasPlace ? line : `starling: ${line}`)
  }
  context.setExitCode(exitCodeOf(error))
}

/** Returns what `--help` prints on an 80-column terminal. Replaces the command's output. */
export function helpOf(command: Command): string {
  const parts: string[] = []
  command.configureOutput({ writeOut: (part) => parts.push(part), getOutHelpWidth: () => 80 })
  command.outputHelp()
  return parts.join('')
}
