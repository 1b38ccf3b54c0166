import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { projectDir } from '../support/project.ts'
import { blankText } from '../support/source-text.ts'

/** An awaitable timer, or a promise that only a timer resolves. */
const sleep =
  /\bsetTimeout(?: as|:) \w|await (?:\w+\.)?setTimeout\(|\bscheduler\.wait\(|new Promise(?:<\w+>)?\(\(?(\w+)\)? =>[\s{]*setTimeout\((?:\(\) => )?\1\b/
const sleeps = (text: string) => sleep.test(text) && sleep.test(blankText(text))
const beyondGate = /^spec\/(?:bench|soak|pre-release)\/|\.(?:release|limits)\./

it('the gate waits with `eventually`, and sleeps only through `elapse`', () => {
  for (const sample of [
    "import { setTimeout as delay } from 'node:timers/promises'",
    'await setTimeout(10)',
    'await new Promise((done) => setTimeout(done, 10))',
  ])
    assert.ok(sleeps(sample), sample)
  const sleeping = globSync('spec/**/*.ts', { cwd: projectDir }).filter(
    (path) => !beyondGate.test(path) && sleeps(readFileSync(join(projectDir, path), 'utf8')),
  )
  assert.deepEqual(sleeping.sort(), ['spec/support/elapse.ts', 'spec/support/eventually.ts'])
})
