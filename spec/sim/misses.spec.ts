import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkLimits, missOf } from './limit-check.ts'
import { assertSweep, isAccepted, judgeSweep } from './misses.ts'

const sweep = (copies: number, errors: string[] = []) =>
  assertSweep([...Array(40).keys()], async (seed) =>
    checkLimits(seed === 9 ? { errors, copies: [1, copies] } : { copies: 1 }, { copies: 1.1 }),
  )

test('a sweep without a known miss accepts none, and names the seed', async () => {
  await sweep(1.1)
  await assert.rejects(sweep(1.11), /seed 9\b/)
})

test('one failed pull fails a sweep', () => assert.rejects(sweep(1, ['failed']), { code: 'ERR_ASSERTION' }))

/** In 2 of 40 runs, the lateness may exceed its limit of 10 s by up to 20 s. */
const known = [{ figure: 'late', misses: 2, runs: 40, p99Excess: 20 }]

/** Judges runs that have these values by seed, and others that meet the limit. */
function accepts(values: Record<number, number>, length = 40, figure = 'late'): boolean {
  const runs = Array.from({ length }, (_, seed) => missOf(figure, values[seed] ?? 0, 10))
  return isAccepted(judgeSweep(runs, known))
}

test('a known miss may move to other seeds, but not become more frequent', () => {
  assert.ok(accepts({ 1: 30, 2: 30 }))
  assert.ok(accepts({ 7: 30, 39: 30 }))
  assert.ok(!accepts({ 1: 11, 2: 11, 3: 11 }))
})

test('a known miss may shrink or vanish, but not grow', () => {
  const values = [0, 20, 30, 30.1, Number.POSITIVE_INFINITY, Number.NaN]
  assert.deepEqual(
    values.filter((value) => accepts({ 1: value })),
    [0, 20, 30],
  )
})

test('a known miss excuses no other figure', () => assert.ok(!accepts({ 1: 11 }, 40, 'copies')))

test('a sweep of another length has the same rate, rounded up', () => {
  assert.ok(accepts({ 1: 11 }, 3))
  assert.ok(!accepts({ 1: 11, 2: 11 }, 20))
  assert.ok(accepts({ 1: 11, 2: 11 }, 21))
})

test('only one run in a hundred may exceed the 99th percentile', () => {
  assert.ok(accepts({ 1: 900, 2: 900 }, 200))
  assert.ok(!accepts({ 1: 31, 2: 31, 3: 31 }, 200))
  assert.ok(!accepts({ 1: 31 }, 99))
})

test('a run that misses a limit in several zones counts once, with its highest excess', () => {
  const run = [...missOf('late', 11, 10), ...missOf('late', 7, 2)]
  assert.deepEqual(
    judgeSweep([run, []], known).map(({ value }) => value),
    [1, 5],
  )
})
