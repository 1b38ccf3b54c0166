import assert from 'node:assert/strict'
import { test } from 'node:test'
import { backoffMs, retryDelayMs } from '../../../lib/base/core/backoff.ts'

const backoff = { firstMs: 100, maxMs: 500 }

test('a delay grows from the first value to the maximum, and stays there', () => {
  const delays = [-1, 0, 1, 2, 3, 5000].map((earlier) => backoffMs(earlier, backoff))
  assert.deepEqual(delays, [100, 100, 200, 400, 500, 500])
  assert.equal(backoffMs(2, { ...backoff, growth: 1.5 }), 225)
  assert.equal(backoffMs(5000, { ...backoff, firstMs: 0 }), 0)
})

test('jitter spreads a delay by half in both directions', () => {
  const delays = [0, 0.5, 1].map((draw) => retryDelayMs(1, backoff, { next: () => draw }))
  assert.deepEqual(delays, [100, 200, 300])
})
