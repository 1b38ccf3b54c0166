/** `npm run docs:commands` generates docs/reference/commands.md from the help text of the command line. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { Command } from 'commander'
import { addNodeOptions } from '../lib/tools/cli/find-node.ts'
import { createProgram } from '../lib/tools/cli/main.ts'
import { outputOption } from '../lib/tools/cli/output.ts'
import { helpOf } from '../lib/tools/cli/program.ts'
import { projectDir } from './project.ts'

export const commandReferenceFile = join(projectDir, 'docs/reference/commands.md')

const introduction = `# Command reference

This page lists every \`starling\` command with its options. It is generated from the help text
by \`npm run docs:commands\`; do not edit it manually. Each command's \`--help\` adds examples.`

/** Returns the full name of a command, such as `starling trust init`. */
export function pathOf(command: Command): string {
  return command.parent === null ? command.name() : `${pathOf(command.parent)} ${command.name()}`
}

const optionPattern = /^ {2}(?:-\w, )?(--[\w-]+) .*\n(?: {4,}\S.*\n)*/gm
/** Ignores line breaks, and the variants in the description of `--config`. */
const normalized = (text: string) =>
  text.replace(/\s+/g, ' ').replace('node configuration file', 'configuration file').replaceAll('"', '')
/** The page describes these options once. */
const commonOptions =
  helpOf(addNodeOptions(new Command().helpOption(false)).addOption(outputOption())).match(optionPattern) ?? []

/** Omits `--help`, and only names the common options. */
function shortened(help: string): string {
  const common: string[] = []
  const rest = help.replace(optionPattern, (text, flag: string) => {
    if (commonOptions.some((option) => normalized(option) === normalized(text))) common.push(flag)
    else if (flag !== '--help') return text
    return ''
  })
  const line = common.length === 0 ? '' : `Common options: ${common.join(', ')}\n\n`
  return rest.replace('Options:\n', `${line}Options:\n`).replace('Options:\n\n', '')
}

/** Omits a usage line that only repeats the heading, the subcommands, which have their own sections, and the examples. */
function withoutRepetition(help: string): string {
  return help
    .replace(/^Usage: [\w -]+ \[options\](?: \[command\])?\n\n/, '')
    .replace(/^(?:Commands|Examples):\n(?: .*\n|\n)+/gm, '')
    .replace(/\n+$/, '\n')
}

function sectionsOf(command: Command, level: number): string[] {
  const help = helpOf(command)
  const text =
    level === 1
      ? `${help}\nCommon options, for the commands that list them:\n${commonOptions.join('')}`
      : withoutRepetition(shortened(help))
  return [
    level === 1 ? introduction : `${'#'.repeat(level)} ${pathOf(command)}`,
    `\`\`\`text\n${text}\`\`\``,
    ...command
      .createHelp()
      .visibleCommands(command)
      .flatMap((child) => sectionsOf(child, level + 1)),
  ]
}

/** Returns the Markdown of the whole page. */
export function commandReference(): string {
  const program = createProgram({ write() {}, note() {}, setExitCode() {} })
  return `${sectionsOf(program, 1).join('\n\n')}\n`
}

if (import.meta.main) await writeFile(commandReferenceFile, commandReference())
