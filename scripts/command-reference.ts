/** `npm run docs:commands` generates docs/commands.md from the help text of the command line. */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Command } from 'commander'
import { createProgram } from '../lib/cli/main.ts'
import { projectDir } from '../spec/support/project.ts'

export const commandReferenceFile = join(projectDir, 'docs', 'commands.md')

const introduction = `# Command reference

This page lists every \`starling\` command with its options and examples. It is generated from the help text
by \`npm run docs:commands\`; do not edit it manually. Every command also accepts \`--help\`.`

/** Returns the full name of a command, such as `starling trust init`. */
export function pathOf(command: Command): string {
  return command.parent === null ? command.name() : `${pathOf(command.parent)} ${command.name()}`
}

/** Returns what `--help` prints on an 80-column terminal. */
export function helpOf(command: Command): string {
  const parts: string[] = []
  command.configureOutput({ writeOut: (part) => parts.push(part), getOutHelpWidth: () => 80 })
  command.outputHelp()
  return parts.join('')
}

/** Every command has this option, so the page lists it only once. */
function withoutHelpOption(help: string): string {
  return help.replace(/^ {2}-h, --help .*\n/m, '').replace('Options:\n\n', '')
}

function sectionsOf(command: Command, level: number): string[] {
  return [
    level === 1 ? introduction : `${'#'.repeat(level)} ${pathOf(command)}`,
    `\`\`\`text\n${level === 1 ? helpOf(command) : withoutHelpOption(helpOf(command))}\`\`\``,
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
