import assert from 'node:assert/strict'
import { test } from 'node:test'
import { every } from '../../../lib/base/system/ticker.ts'

test('intervals of complete seconds share their wake-ups, and others keep their own', (t) => {
  t.mock.timers.enable({ apis: ['setInterval', 'Date'] })
  const runs: string[] = []
  const start = (intervalMs: number) => every(intervalMs, () => runs.push(`${intervalMs} at ${Date.now()}`))
  const wait = (steps: number) => {
    for (let step = 0; step < steps; step++) t.mock.timers.tick(100)
  }
  const stopFirst = start(1000)
  wait(3)
  const stops = [start(2000), start(1500)]
  wait(17)
  stopFirst()
  wait(20)
  for (const stop of stops) stop()
  wait(40)
  assert.deepEqual(runs, [
    '1000 at 1000',
    '1500 at 1800',
    '1000 at 2000',
    '2000 at 2000',
    '1500 at 3300',
    '2000 at 4000',
  ])
})
