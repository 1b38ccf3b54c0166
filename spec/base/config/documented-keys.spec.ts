import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { configJsonSchema } from '../../../lib/base/config/config-file.ts'
import { settingsReference, settingsReferenceFile } from '../../../scripts/settings-reference.ts'
import { projectDir } from '../../support/project.ts'

it('docs/reference/settings.md has every key of config.yaml, and no other', () => {
  const text = readFileSync(join(projectDir, 'docs/reference/settings.md'), 'utf8')
  const keys = Object.keys(configJsonSchema.properties as object)
  const named = new Set(
    [...text.matchAll(/`([a-zA-Z][\w-]*)(?:[.:][^`]*)?`/g)].map((match) => match[1] ?? ''),
  )
  assert.deepEqual(
    keys.filter((key) => !named.has(key)),
    [],
  )
  const rows = [...text.matchAll(/^\| `([\w-]+)/gm)].map((match) => match[1] ?? '')
  assert.deepEqual(
    rows.filter((key) => !keys.includes(key)),
    [],
  )
})

it('the reference of the settings matches the schema, the chart and the installer', () => {
  assert.equal(readFileSync(settingsReferenceFile, 'utf8'), settingsReference(), 'run npm run docs:settings')
})
