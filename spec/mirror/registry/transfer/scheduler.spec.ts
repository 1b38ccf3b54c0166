import assert from 'node:assert/strict'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { it } from 'node:test'
import { threadScheduler } from '../../../../lib/mirror/registry/transfer/scheduler.ts'

it('reads the wait for a CPU from /proc only for a request that lasts', (test) => {
  test.mock.timers.enable({ apis: ['setTimeout'] })
  let queuedMs = 1_000
  const { mock } = test.mock.method(fs, 'readFileSync', () => `0 ${queuedMs * 1e6} 0`)
  syncBuiltinESMExports()
  test.after(() => {
    mock.restore()
    syncBuiltinESMExports()
  })
  const short = threadScheduler.watchTimes()
  test.mock.timers.tick(10)
  assert.equal(short.read().cpuWaitMs, 0)
  short.stop()
  test.mock.timers.tick(100)
  assert.equal(mock.callCount(), 0)

  const long = threadScheduler.watchTimes()
  test.mock.timers.tick(100)
  queuedMs += 70
  assert.equal(long.read().cpuWaitMs, 70)
})
