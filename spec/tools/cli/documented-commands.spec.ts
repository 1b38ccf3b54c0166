import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { Command } from 'commander'
import { createProgram } from '../../../lib/tools/cli/main.ts'
import { helpOf } from '../../../lib/tools/cli/program.ts'
import { commandReference, commandReferenceFile } from '../../../scripts/command-reference.ts'
import { projectDir } from '../../support/project.ts'

// The page on the catalog quotes signed texts that begin with "starling", which are no commands.
const pages = globSync(['*.md', '{docs,lib}/**/*.md'], {
  cwd: projectDir,
  exclude: ['lib/CATALOG.md'],
})

interface Documented {
  readonly page: string
  readonly command: string
}

/** The reference omits the examples of the help text. */
const allHelp = (command: Command): string => helpOf(command) + command.commands.map(allHelp).join('')

/** Extracts `starling` and `npm` commands from inline code and code blocks, without trailing comments. */
function commandsOf(page: string): Documented[] {
  const help = page === 'docs/reference/commands.md' ? allHelp(idleProgram().program) : ''
  const text = readFileSync(join(projectDir, page), 'utf8') + help
  const inline = [...text.matchAll(/`([^`\n]+)`/g)].map(([, code = '']) => code)
  // In help text, only the examples are commands. A wrapped description can also start with "starling".
  const lines = text
    .replaceAll('\\\n', ' ')
    .split('\n')
    .filter((line) => page !== 'docs/reference/commands.md' || line.startsWith('  $ '))
  return [...inline, ...lines]
    .flatMap((line) => line.replace(/\s#\s.*$/, '').split(/&&|\||;/))
    .map((command) =>
      command
        .trim()
        .replace(/^\$ /, '')
        .replace(/ >>? \S+$/, ''),
    )
    .filter((command) => /^(starling|npm) \S/.test(command))
    .map((command) => ({ page, command }))
}

/** Benchmark names, extracted from the source because importing the benchmarks is slow. */
const benchmarks = new Set(
  globSync('spec/bench/*.ts', { cwd: projectDir }).flatMap((file) =>
    [...readFileSync(join(projectDir, file), 'utf8').matchAll(/^ +name: '([a-z-]+)',$/gm)].map(
      ([, name]) => name,
    ),
  ),
)

const documented = pages.flatMap(commandsOf)

/** Returns the real command tree with all actions disabled. */
function idleProgram(): { program: Command; problems: string[] } {
  const problems: string[] = []
  const program = createProgram({ write() {}, note: (line) => void problems.push(line), setExitCode() {} })
  const silence = (command: Command) => {
    if (command !== program) command.action(() => {})
    for (const below of command.commands) silence(below)
  }
  silence(program)
  return { program, problems }
}

/** Whether the words only name a command, as in "see `starling trust`", and so need no arguments. */
function isName(words: readonly string[], program: Command): boolean {
  let command: Command | undefined = program
  for (const word of words) command = command?.commands.find((below) => below.name() === word)
  return command !== undefined
}

async function problemsOf(words: readonly string[]): Promise<string[]> {
  const { program, problems } = idleProgram()
  if (isName(words, program)) return []
  await program.parseAsync(words, { from: 'user' }).catch((error) => {
    // Commander also throws for --help and --version.
    if (error.exitCode !== 0) problems.push(String(error))
  })
  return problems
}

/** Splits a command into shell words and drops the placeholders "…" and "[--flag]". */
function wordsOf(command: string): string[] {
  return [...command.matchAll(/"([^"]*)"|'([^']*)'|[^\s"']+/g)]
    .map(([word, double, single]) => double ?? single ?? word)
    .filter((word) => word !== '…' && !/^\[.*\]$/.test(word))
}

describe('commands in the documentation', () => {
  it('are found in the README and the manual', () => {
    assert(documented.length > 60, `${documented.length} commands`)
  })

  it('match the help text in the command reference', () => {
    assert(
      readFileSync(commandReferenceFile, 'utf8') === commandReference(),
      'docs/reference/commands.md is out of date; run npm run docs:commands',
    )
  })

  it('would fail here if a command or an option were misspelt', async () => {
    for (const words of [
      ['statsu'],
      ['trust', 'inti'],
      ['status', '--soket', 'x'],
      ['where', '--output', 'json'],
    ]) {
      assert.notDeepEqual(await problemsOf(words), [], words.join(' '))
    }
  })

  for (const { page, command } of documented.filter(({ command }) => command.startsWith('starling'))) {
    it(`${page}: ${command}`, async () => assert.deepEqual(await problemsOf(wordsOf(command).slice(1)), []))
  }

  for (const { page, command } of documented.filter(({ command }) => /^npm (run|test)/.test(command))) {
    it(`${page}: ${command}`, async () => {
      const { scripts } = JSON.parse(readFileSync(join(projectDir, 'package.json'), 'utf8'))
      const [, verb = '', ...rest] = wordsOf(command).filter((word) => word !== '-s')
      const script = verb === 'run' ? (rest[0] ?? '') : verb
      assert(Object.hasOwn(scripts, script), `package.json has no script ${script}`)
      const name = rest[2] ?? ''
      if (script === 'bench' && /^[a-z]/.test(name))
        assert(benchmarks.has(name), `there is no benchmark ${name}`)
      if (script === 'starling' && rest[2] !== 'ARGUMENTS') {
        assert.deepEqual(await problemsOf(rest.slice(2)), [])
      }
    })
  }
})
