// The errors for a wrong command line. Each one points to the command or the help that the user needs.

import type { Command } from 'commander'
import { suggest } from '../../base/config/suggest.ts'
import { advice } from '../../base/core/advice.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { CliContext } from './context.ts'
import { expectedWords, pluginCommands } from './plugin-commands.ts'

const wordsOf = (command: Command): string[] =>
  command.parent === null ? [command.name()] : [...wordsOf(command.parent), command.name()]

/** The command line that prints a command's help. A pod's commands reach the user through the plugin. */
function helpLineOf(command: Command): string {
  const [program = '', ...words] = wordsOf(command)
  const isPassedOn = pluginCommands.get(words[0] ?? '')?.[0] === 'pod'
  const typed = isPassedOn ? advice.either({ pod: 'kubectl starling', host: program }) : program
  return [typed, ...words, '--help'].join(' ')
}

/** Reformats a Commander error as a single line without the "error:" prefix. */
function oneLine(text: string): string {
  return text
    .trim()
    .replace(/^error: /, '')
    .replaceAll(/\s*\n\s*/g, ' ')
    .replace(/\.$/, '')
}

/** Makes Commander's errors point to the help of the command in which they occur. */
export function pointToOwnHelp(command: Command, context: CliContext): void {
  command.configureOutput({
    outputError: (text) => context.note(`starling: ${oneLine(text)}; see ${helpLineOf(command)}`),
  })
  for (const child of command.commands) pointToOwnHelp(child, context)
}

/**
 * Checks the names of the command and its subcommands. Commander alone would ignore an unknown name before `--help`.
 * @returns the command that they select
 * @throws StarlingError USAGE
 */
export function requireKnownCommand(parent: Command, [word, ...rest]: readonly string[]): Command {
  if (word === undefined || word.startsWith('-') || parent.commands.length === 0) return parent
  const command = parent.commands.find((one) => one.name() === word)
  if (command === undefined) throw unknownCommand(parent, word)
  return requireKnownCommand(command, rest)
}

function unknownCommand(parent: Command, word: string): StarlingError {
  const own = parent
    .createHelp()
    .visibleCommands(parent)
    .map((command) => command.name())
  const others = parent.parent === null ? [...pluginCommands.keys(), ...expectedWords.keys()] : []
  const nearest = suggest(word, [...own, ...others])
  const error = (guess: string, hint: string) =>
    new StarlingError('USAGE', `unknown command '${word}'${guess}`, { hint })
  if (nearest === undefined) return error('', `see ${helpLineOf(parent)}`)
  if (own.includes(nearest)) return error(` (Did you mean ${nearest}?)`, `see ${helpLineOf(parent)}`)
  if (expectedWords.get(nearest) === 'stop')
    return error(
      '',
      `to stop Starling on a cluster, run ${advice.plugin('pause')}; on a standalone host, run systemctl stop starling`,
    )
  if (expectedWords.get(nearest) === 'upgrade')
    return error(
      '',
      `to upgrade a cluster, run ${advice.plugin('install')}; on a standalone host, install the new package, and run systemctl restart starling`,
    )
  return error('', `${nearest} is a command of the kubectl plugin; run ${advice.plugin(nearest)}`)
}
