import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { fc } from './fast-check.ts'
import { projectDir } from './project.ts'

test('generates the same values in every run', async () => {
  assert.deepEqual(await fc.sample(fc.nat()), await fc.sample(fc.nat()))
})

test('no spec imports the unseeded package', () => {
  const importers = globSync('spec/**/*.ts', { cwd: projectDir }).filter((file) =>
    /from 'fast-check'$/m.test(readFileSync(join(projectDir, file), 'utf8')),
  )
  assert.deepEqual(importers, ['spec/support/fast-check.ts'])
})
