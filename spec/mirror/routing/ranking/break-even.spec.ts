import assert from 'node:assert/strict'
import { test } from 'node:test'
import { breakEvenRate } from '../../../../lib/mirror/routing/ranking/break-even.ts'
import { Meter } from '../../../../lib/mirror/routing/ranking/meter.ts'
import { fc } from '../../../support/fast-check.ts'

const pulls = fc.record({
  /** The bytes of each report. */
  history: fc.array(fc.integer({ min: 1000, max: 2 ** 26 }), { minLength: 4, maxLength: 60 }),
  minBytesPerSecond: fc.nat(2 ** 24),
  unseenBytes: fc.nat(2 ** 20),
  remainingBytes: fc.nat(2 ** 32),
  sharers: fc.integer({ min: 1, max: 50 }),
  costMs: fc.integer({ min: 100, max: 10_000 }),
})
type Pull = typeof pulls extends fc.Arbitrary<infer T> ? T : never

function required(pull: Pull, scale = 1): number {
  const meter = new Meter()
  for (const [index, bytes] of pull.history.entries()) meter.add(scale * bytes, 500, 500 * index)
  const evidence = {
    meter,
    sharers: pull.sharers,
    minWindowMs: 2000,
    minBytesPerSecond: scale * pull.minBytesPerSecond,
    unseenBytes: scale * pull.unseenBytes,
    remainingBytes: scale * pull.remainingBytes,
  }
  return breakEvenRate(evidence, pull.costMs)
}

test('scaling all rates and sizes scales the required rate', async () => {
  // Powers of two keep the arithmetic exact.
  const scales = fc.integer({ min: -8, max: 8 }).map((exponent) => 2 ** exponent)
  await fc.assert(
    fc.property(pulls, scales, (pull, scale) => required(pull, scale) === scale * required(pull)),
    { seed: 1 },
  )
})

test('an alternative must beat the recent rate of all sharers, apart from steps that may have arrived earlier', async () => {
  const property = fc.property(pulls, (pull) => {
    const recentRate = (pull.history.slice(-4).reduce((sum, bytes) => sum + bytes) - 3 * pull.unseenBytes) / 2
    return required(pull) >= pull.sharers * recentRate
  })
  await fc.assert(property, { seed: 1 })
})

test('a higher cost or less remaining data never lowers the required rate', async () => {
  const property = fc.property(pulls, (pull) => {
    const others = [
      { ...pull, costMs: 2 * pull.costMs },
      { ...pull, remainingBytes: pull.remainingBytes / 2 },
    ]
    return others.every((other) => required(other) >= required(pull))
  })
  await fc.assert(property, { seed: 1 })
})

test('no rate suffices before a complete window, or for a pull that ends within the cost of moving', () => {
  const pull = { minBytesPerSecond: 0, unseenBytes: 0, sharers: 1, costMs: 3000 }
  const history = (reports: number) => Array<number>(reports).fill(500)
  assert.equal(required({ ...pull, history: history(3), remainingBytes: 2 ** 30 }), Infinity)
  assert.equal(required({ ...pull, history: history(4), remainingBytes: 2000 }), Infinity)
  assert.equal(required({ ...pull, history: history(4), remainingBytes: 6000 }), 2000)
})
