import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  codeMaxAgeMs,
  growthBytes,
  ReleaseSchedule,
  tickMs,
} from '../../../../lib/base/system/memory/release-schedule.ts'
import { fc } from '../../../support/fast-check.ts'

const restBytes = 45 * 2 ** 20
const grownBytes = restBytes + growthBytes

/** Returns the steps of a quiet period, with their times. */
function stayQuiet(schedule: ReleaseSchedule, durationMs: number, bytes: number) {
  return Array.from({ length: durationMs / tickMs }, (_, index) => ({
    atMs: (index + 1) * tickMs,
    step: schedule.tick(true, bytes),
  })).filter(({ step }) => step !== undefined)
}

function atRest(): ReleaseSchedule {
  const schedule = new ReleaseSchedule()
  assert.equal(stayQuiet(schedule, 60_000, restBytes).at(-1)?.step, 'trim')
  return schedule
}

test('a node at rest does nothing, even after load that did not grow its memory', () => {
  const schedule = atRest()
  schedule.tick(false, grownBytes - 1)
  assert.deepEqual(stayQuiet(schedule, 3_600_000, grownBytes - 1), [])
})

test('a release ends within a minute of a burst, and leaves code time to age', () => {
  const schedule = atRest()
  schedule.tick(false, grownBytes)
  const steps = stayQuiet(schedule, 3_600_000, grownBytes)
  assert.deepEqual(
    steps.map(({ step }) => step),
    ['collect', 'trim', 'collect', 'collect', 'trim'],
  )
  const [first = 0, , second = 0, , last = 0] = steps.map(({ atMs }) => atMs)
  assert.ok(second - first > codeMaxAgeMs)
  assert.ok(last + tickMs < 60_000)
})

test('a release is completed although its first step already lowered the memory', () => {
  const schedule = atRest()
  schedule.tick(false, grownBytes)
  assert.equal(stayQuiet(schedule, 60_000, restBytes).length, 5)
})

test('no step runs in a busy tick, and an interrupted release is repeated', async () => {
  await fc.assert(
    fc.property(fc.array(fc.nat(12), { minLength: 1 }), (pauses) => {
      const schedule = atRest()
      let bytes = restBytes
      for (const ticks of pauses) {
        stayQuiet(schedule, ticks * tickMs, bytes)
        bytes += growthBytes
        assert.equal(schedule.tick(false, bytes), undefined)
      }
      assert.equal(stayQuiet(schedule, 60_000, bytes).length, 5)
    }),
    { seed: 1 },
  )
})
