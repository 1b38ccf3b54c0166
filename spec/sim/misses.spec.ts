import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkLimits, missOf } from './limit-check.ts'
import { assertSweep, isAccepted, judgeSweep } from './misses.ts'

const seeds = [...Array(40).keys()]
const sweep = (missing: number, errors: string[] = []) =>
  assertSweep(seeds, async (seed) =>
    checkLimits({ errors: seed === 9 ? errors : [], copies: [1, seed < missing ? 1.2 : 1] }, { copies: 1.1 }),
  )

test('a sweep tolerates its share of misses, and no more', async () => {
  await sweep(2)
  await assert.rejects(sweep(3), { code: 'ERR_ASSERTION' })
})

test('one failed pull fails a sweep', () => assert.rejects(sweep(0, ['failed']), { code: 'ERR_ASSERTION' }))

/** Judges runs that are late by these times, and others that are in time. */
function accepts(late: Record<number, number>, ceilings = {}, count = seeds.length): boolean {
  const runs = seeds.slice(0, count).map((seed) => [`${seed}`, missOf('late', late[seed] ?? 0, 10)] as const)
  return isAccepted(judgeSweep(new Map(runs), 0.05, [{ figure: 'late', ceilings }]))
}

test('one run that exceeds its limit by over a quarter fails a sweep', () => {
  const values = [12.5, 12.6, 835, Number.POSITIVE_INFINITY, Number.NaN]
  assert.deepEqual(
    values.filter((value) => accepts({ 1: value })),
    [12.5],
  )
})

test('a sweep of three runs tolerates no miss', () => assert.ok(!accepts({ 1: 11 }, {}, 3)))

test('a known miss may shrink or vanish, but not grow', () => {
  assert.deepEqual(
    [0, 20, 835, 836].filter((value) => accepts({ 1: value }, { 1: 835 })),
    [0, 20, 835],
  )
  assert.ok(!accepts({ 1: 11.1 }, { 1: 11 }))
})

test('a known miss excuses no other seed, and counts towards the share', () => {
  const known = { 1: 835, 2: 11, 3: 11 }
  assert.ok(accepts(known, known))
  assert.ok(!accepts({ 4: 20 }, known))
  assert.ok(!accepts({ ...known, 4: 11 }, known))
})
