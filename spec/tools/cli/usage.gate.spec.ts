import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Command } from 'commander'
import { createProgram } from '../../../lib/tools/cli/main.ts'
import { helpOf } from '../../../lib/tools/cli/program.ts'
import { pathOf } from '../../../scripts/command-reference.ts'
import { runCli } from './run-cli.ts'

function allCommands(command: Command): Command[] {
  return [command, ...command.commands.flatMap(allCommands)]
}

const program = createProgram({ write: () => {}, note: () => {}, setExitCode: () => {} })
const commands = allCommands(program)

describe('the help', () => {
  it('covers the commands that the product promises', () => {
    const names = commands.map(pathOf)
    for (const name of [
      'agent',
      'status',
      'peers',
      'images',
      'where',
      'pull',
      'config show',
      'config schema',
      'config check',
      'configure',
      'trust init',
      'version',
    ]) {
      assert(names.includes(`starling ${name}`), name)
    }
  })

  it('lists each command on one line, with a summary of at most ten words', () => {
    for (const parent of commands) {
      for (const command of parent.createHelp().visibleCommands(parent)) {
        assert.match(command.summary(), /^\S+(?: \S+){1,9}$/, pathOf(command))
        assert.match(
          helpOf(parent),
          new RegExp(`^  ${command.name()} +${RegExp.escape(command.summary())}$`, 'm'),
        )
      }
    }
    assert.doesNotMatch(helpOf(program), /^Commands:/m, 'every command belongs to a task group')
  })

  for (const command of commands.slice(1)) {
    it(`of ${pathOf(command)} has a description and examples`, () => {
      const text = helpOf(command)
      assert(command.description().length > 20, 'no description')
      assert.match(text, /\nExamples:\n {2}# .+\n {2}\$ (?:kubectl )?starling /)
      assert(text.includes(`$ ${pathOf(command)}`), text)
      for (const option of command.options) assert(option.description.length > 3, option.flags)
      assert.doesNotMatch(text, /default:\s(?:0|\d{4,})\)/, 'a default that only the code understands')
      for (const argument of command.registeredArguments)
        assert(argument.description.length > 3, argument.name())
    })
  }

  it('is printed when no arguments are given', async () => {
    const run = await runCli()
    assert.deepEqual([run.code, run.stderr], [0, ''])
    assert.match(run.stdout, /^Usage: starling [\s\S]*Troubleshoot:[\s\S]*Exit codes:/)
  })

  it('also follows the word help', async () => {
    assert.deepEqual(await runCli('help', 'trust', 'init'), await runCli('trust', 'init', '--help'))
  })

  it('of a command goes to standard output with code 0', async () => {
    const run = await runCli('where', '--help')
    assert.deepEqual([run.code, run.stderr], [0, ''])
    assert.match(run.stdout, /^Usage: starling where/)
  })
})

describe('invalid usage', () => {
  for (const [args, line] of [
    [['statsu'], "starling: unknown command 'statsu' (Did you mean status?); see starling --help"],
    [
      ['peers', '--outptu', 'json'],
      "starling: unknown option '--outptu' (Did you mean --output?); see starling peers --help",
    ],
    [['where'], "starling: missing required argument 'query'; see starling where --help"],
    [
      ['peers', '-o', 'xml'],
      "starling: option '-o, --output <format>' argument 'xml' is invalid. Allowed choices are table, json, yaml; see starling peers --help",
    ],
    [['stauts', '--help'], /Did you mean status\?/],
    [['peers', 'relase', 'a'], /Did you mean release\?.* starling peers --help$/],
    [['trust', 'init', '--dir=x', '--node=a', '--wrong'], / starling trust init --help$/],
    [['plugin', 'remove', '--step=a', '--id=a', 'app'], /; use the plugin of Starling \d/],
    [['pause'], / kubectl starling pause$/],
    [['rolback'], / kubectl starling rollback$/],
    [['upgrade'], / kubectl starling install;/],
    [['stop'], / kubectl starling pause;/],
    [
      ['trust', 'init', '--dir', 'x', '--node', 'a=b=c'],
      /^starling: --node "a=b=c": .*NAME=address,address$/,
    ],
    [['trust', 'init', '--dir', 'x', '--node', 'a', '--days', '-1'], /^starling: --days "-1" .*; /],
    [
      ['config', 'show', '--config', '/nonexistent'],
      /^\/nonexistent: the file does not exist; specify another file/,
    ],
    [
      ['install', 'agent', '--dry-run', '--server', 'https://me:x@a:1', '--token-file', '/nonexistent'],
      /^starling: --server (?!.*me:x).*\bhost\b.*\bport$/,
    ],
    [['config', 'check', '--config', '/'], '/: this is a directory; specify a file instead'],
    [['agent', '--config', '/dev/null'], '/dev/null: this is not a regular file; specify a regular file'],
  ] as const) {
    it(`${args.join(' ')} prints one line and exits with code 2`, async () => {
      const run = await runCli(...args)
      assert.deepEqual([run.code, run.stdout], [2, ''])
      const [first = '', ...rest] = run.stderr.split('\n')
      assert.deepEqual(rest, [''])
      if (typeof line === 'string') assert.equal(first, line)
      else assert.match(first, line)
    })
  }
})
