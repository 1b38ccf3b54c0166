// The help and the suggestions that the plugin derives from the commands of `starling`.

import type { Command } from 'commander'
import { suggest } from '../../../base/config/suggest.ts'
import { advice } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import type { CliContext } from '../context.ts'
import { createProgram } from '../main.ts'
import { expectedWords, pluginCommands } from '../plugin-commands.ts'
import { helpOf } from '../program.ts'
import { requireKnownCommand } from '../usage-errors.ts'

/** Extra help text, by command name. Each entry describes how `kubectl starling <command>` differs from `starling <command>`. */
export const differences: Readonly<Record<string, string>> = {
  status:
    'It covers the cluster unless you pass `--node`, and fails if Starling is paused, or if a pod is missing, unready or outdated. `--wait` also waits for the rollout',
  dashboard: 'It forwards the port to your workstation until you press Ctrl-C',
  spread: 'It reads `--filename` on your workstation. With that option, Ctrl-C does not cancel the pulls',
  export: 'It reads `--filename` and saves the archive on your workstation',
  'support-bundle': "It adds the pod's log, and saves the file on your workstation",
}

/** The plugin sets these options itself, or they name a file in the pod. */
const internalOptions = [
  '--socket',
  '--config',
  '--attached',
  '--revision',
  '--pods-not-ready',
  '--helper-image',
  '--log',
  '--authority',
]

/**
 * Prints the help of a node's command, or of its subcommand, for a user who runs it through the plugin.
 * @throws StarlingError USAGE for an unknown subcommand
 */
export function printPodHelp(words: readonly string[], context: CliContext): void {
  const command = requireKnownCommand(createProgram(context), words)
  const difference = differences[command.name()]?.replaceAll('`', '')
  const place = difference === undefined ? '' : ` ${difference}.`
  command.description(
    `${command.description().replace(/\.?$/, '.')}\n\nThe plugin runs this command in the pod of one node.${place}`,
  )
  adaptOptions(command)
  context.write(
    helpOf(command)
      // Without `--node`, the plugin prints the status of the cluster, which has other fields.
      .replace('status --output json', 'status --node node-1 --output json')
      .replaceAll(/ --(?:config node\.yaml|helper-image IMAGE)\b/g, '')
      .replaceAll(/(?<=^Usage: |^ {2}|\$ |\| )starling /gm, 'kubectl starling '),
  )
}

function adaptOptions(command: Command): void {
  for (const option of command.options) if (internalOptions.includes(option.long ?? '')) option.hideHelp()
  if (!command.options.some(({ long }) => long === '--node'))
    command.option('--node <name>', 'node on which to run (default: any)')
  command.option('-n, --namespace <name>', "Starling's namespace", 'starling')
}

/** The error for a word that is no command of the plugin. It names the command that the user needs. */
export function unknownCommand(word: string): StarlingError {
  const help = 'see kubectl starling --help'
  if (word.startsWith('-'))
    return new StarlingError('USAGE', `unknown option ${word.split('=', 1)[0]} before the command`, {
      hint: help,
    })
  const program = createProgram({ write() {}, note() {}, setExitCode() {} })
  const onHosts = program
    .createHelp()
    .visibleCommands(program)
    .map((command) => command.name())
  const nearest = suggest(word, [...pluginCommands.keys(), ...onHosts, ...expectedWords.keys()])
  const error = (hint: string, guess = '') =>
    new StarlingError('USAGE', `unknown command ${word}${guess}`, { hint })
  if (nearest === undefined) return error(help)
  if (pluginCommands.has(nearest)) return error(help, ` (Did you mean ${nearest}?)`)
  const intent = expectedWords.get(nearest)
  if (intent === 'stop') return error(`to stop Starling on all nodes, run ${advice.plugin('pause')}`)
  if (intent === 'upgrade')
    return error(`to upgrade Starling or change its settings, run ${advice.plugin('install')}`)
  return error(
    `${nearest} is a command of starling, which runs on standalone hosts; see starling ${nearest} --help`,
  )
}
