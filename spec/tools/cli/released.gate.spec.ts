import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { Command, Option } from 'commander'
import { parseConfigFile } from '../../../lib/base/config/config-file.ts'
import { shownDocument } from '../../../lib/base/config/effective-document.ts'
import * as api from '../../../lib/index.ts'
import { createProgram } from '../../../lib/tools/cli/main.ts'
import { projectDir } from '../../support/project.ts'
import { readReleased, releasesWith } from '../../support/released-fixtures.ts'

interface Usage {
  readonly arguments: readonly ('one' | 'optional' | 'several')[]
  readonly flags: Readonly<Record<string, 'value' | 'optional value' | 'alone'>>
}

function kindOfValue(option: Option): Usage['flags'][string] {
  if (option.required) return 'value'
  return option.optional ? 'optional value' : 'alone'
}

function usageOf(command: Command): Usage {
  const names = (option: Option) => [option.short, option.long].filter((name) => name !== undefined)
  return {
    arguments: command.registeredArguments.map(({ variadic, required }) => {
      if (variadic) return 'several'
      return required ? 'one' : 'optional'
    }),
    flags: Object.fromEntries(
      command.options.flatMap((option) => names(option).map((name) => [name, kindOfValue(option)] as const)),
    ),
  }
}

function find(program: Command, path: string): Command {
  return path
    .split(' ')
    .slice(1)
    .reduce((command, name) => {
      const found = command.commands.find((one) => one.name() === name || one.aliases().includes(name))
      assert.ok(found, `there is no ${path}`)
      return found
    }, program)
}

interface RecordedConfig {
  readonly file: object
  readonly shown: Readonly<Record<string, object>>
}

for (const release of releasesWith('commands')) {
  describe(`compatibility with ${release}`, () => {
    const program = createProgram({ write: () => {}, note: () => {}, setExitCode: () => {} })
    for (const [path, usage] of Object.entries(readReleased<Record<string, Usage>>(release, 'commands'))) {
      // Its steps are private to the plugin, which has to have the pods' version.
      if (path.startsWith('starling plugin')) continue
      it(`keeps ${path} and its flags`, () => {
        const command = find(program, path)
        const now = usageOf(command)
        assert.deepEqual(now.arguments.slice(0, usage.arguments.length), usage.arguments)
        assert.ok(now.arguments.slice(usage.arguments.length).every((more) => more === 'optional'))
        assert.deepEqual({ ...now.flags, ...usage.flags }, now.flags)
        assert.deepEqual(
          command.options.filter(({ long, mandatory }) => mandatory && !(long! in usage.flags)),
          [],
        )
      })
    }

    it('keeps the library exports', () => {
      const { values, types } = readReleased<Record<'values' | 'types', string[]>>(release, 'exports')
      assert.deepEqual(
        values.filter((name) => !(name in api)),
        [],
      )
      const text = readFileSync(join(projectDir, 'lib', 'index.ts'), 'utf8')
      assert.deepEqual(
        types.filter((name) => !new RegExp(`\\b${name}\\b`).test(text)),
        [],
      )
    })

    it('keeps every key and value of config show', () => {
      const files = readReleased<RecordedConfig[]>(release, 'config')
      for (const { file, shown } of files) {
        const { document } = parseConfigFile(JSON.stringify(file), '/etc/starling/config.yaml', {
          hostname: 'worker-0',
          folder: '/etc/starling',
        })
        assert.partialDeepStrictEqual(shownDocument(document), shown)
      }
    })
  })
}
