import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { pluginParsers, pluginReference, pluginReferenceFile } from '../../../scripts/plugin-reference.ts'
import { projectDir } from '../../support/project.ts'

/** The plugin reads these options before those of a command. */
const commonOptions = ['--node', '--namespace', '-n', '--context', '--help']

it("the plugin's reference matches its help text", () => {
  assert.equal(readFileSync(pluginReferenceFile, 'utf8'), pluginReference(), 'run npm run docs:commands')
})

it('the manual uses only commands and options that the plugin has', () => {
  const commands = pluginParsers()
  const uses = globSync(['*.md', '{docs,lib}/**/*.md'], { cwd: projectDir }).flatMap((page) => [
    ...readFileSync(join(projectDir, page), 'utf8').matchAll(
      /(?:^|`|[$|] |bin\/)kubectl[ -]starling ([a-z][\w-]*)([^`|#\n]*)/gm,
    ),
  ])
  assert.notDeepEqual(uses, [])
  const wrong = uses.filter(([, name, rest = '']) => {
    const command = commands.find((known) => known.name === name)?.command
    if (command === undefined) return true
    const options = [command, ...command.commands].flatMap((each) => each.options)
    const flags = [...commonOptions, ...options.flatMap(({ long, short }) => [long, short])]
    return rest.match(/(?<= )--?[a-z][\w-]*/g)?.some((flag) => !flags.includes(flag))
  })
  assert.deepEqual(
    wrong.map(([text]) => text),
    [],
  )
})
