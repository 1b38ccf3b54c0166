import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { parse } from 'yaml'
import { knownMeasuredMisses, knownSweepMisses } from '../support/known-misses.ts'
import { projectDir } from '../support/project.ts'
import { limits, simulatedParts, tableOf } from './limits.ts'

const read = (path: string) => readFileSync(join(projectDir, path), 'utf8')
const known = [...knownSweepMisses, ...knownMeasuredMisses]

test('the manual publishes each known miss', () => {
  const rowOf = (title: string, values: number[], part: string) =>
    `| ${[title, ...values.map((value) => value.toLocaleString('en'))].join(' | ')} | \`${part}\` |`
  const rows = [
    ...knownSweepMisses.map((one) => rowOf(one.title, [one.runs, one.misses, one.p99Excess], one.part)),
    ...knownMeasuredMisses.map((one) => rowOf(one.title, [one.limit, one.ceiling], one.part)),
  ]
  const section = read('lib/SIMULATIONS.md')
    .split('\n## ')
    .find((text) => text.startsWith('Missed limits'))
  assert.deepEqual(section?.match(/^\|.*` \|$/gm), rows)
})

test('each known miss belongs to a part', () => {
  assert.deepEqual(
    known.filter(({ part }) => !limits.parts?.includes(part)),
    [],
  )
})

test('the nightly job runs every simulated part', () => {
  assert.deepEqual(parse(read('.github/workflows/ci.yaml')).jobs.sweeps.strategy.matrix.part, simulatedParts)
})

test('a measured miss passes only within its ceiling, and only in its part', () => {
  for (const { part, names, limit: bound, ceiling } of knownMeasuredMisses) {
    const limit = ceiling > bound ? { atMost: bound } : { atLeast: bound }
    const missesOf = (value: number, of = part) =>
      tableOf(
        of,
        names.map((what) => ({ what, value, limit })),
      ).misses
    assert.deepEqual(missesOf(ceiling), [])
    assert.deepEqual(missesOf(ceiling + (ceiling - bound) / 10), names)
    assert.deepEqual(missesOf(ceiling, 'other'), names)
  }
})
