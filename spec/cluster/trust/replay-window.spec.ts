import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ReplayWindow } from '../../../lib/cluster/trust/replay-window.ts'
import { fc } from '../../support/fast-check.ts'

test('the window agrees with a reference model based on a set', async () => {
  const counters = fc.array(fc.nat(300), { maxLength: 200 })
  await fc.assert(
    fc.property(counters, (sequence) => {
      const window = new ReplayWindow(64)
      const seen = new Set<number>()
      let top = -1
      for (const counter of sequence) {
        assert.equal(window.seen(counter), seen.has(counter) || counter <= top - 64)
        window.mark(counter)
        seen.add(counter)
        top = Math.max(top, counter)
      }
    }),
  )
})

test('the largest counter values are handled', () => {
  const window = new ReplayWindow()
  window.mark(0)
  window.mark(2 ** 64)
  assert.equal(window.seen(2 ** 64), true)
  assert.equal(window.seen(5), true)
})
