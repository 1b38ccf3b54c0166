import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { projectDir } from '../support/project.ts'
import { blankText } from '../support/source-text.ts'

/** Such a spread hides its properties from the formatter and from the check for excess properties. */
const literalSpread = /\.\.\.\{/
const spreadsLiteral = (text: string) => literalSpread.test(text) && literalSpread.test(blankText(text))

it('no source file spreads an object literal', () => {
  assert.ok(spreadsLiteral('f({ ...{ a, b }, c })'))
  assert.deepEqual(
    globSync('{lib,bin,scripts,spec}/**/*.ts', { cwd: projectDir }).filter((path) =>
      spreadsLiteral(readFileSync(join(projectDir, path), 'utf8')),
    ),
    [],
  )
})
