import assert from 'node:assert/strict'
import { test } from 'node:test'
import { mayTuneMemory } from '../../../../lib/base/system/memory/tuning.ts'

test('memory is tuned only on a tested major version of Node.js', () => {
  assert.deepEqual(
    ['24.11.0', '26.10.0', '27.0.0'].map((version) => mayTuneMemory(version, {})),
    [false, true, false],
  )
})

test('one variable turns the tuning off, however it is written', () => {
  for (const value of ['off', 'OFF', 'false', '0', 'no\r'])
    assert.equal(mayTuneMemory('26.10.0', { STARLING_MEMORY_TUNING: value }), false, value)
  assert.equal(mayTuneMemory('26.10.0', { STARLING_MEMORY_TUNING: 'on' }), true)
})
