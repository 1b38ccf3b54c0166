import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { eventually } from './eventually.ts'
import { startLoopTime } from './loop-time.ts'

test('a timeout in loop time outlasts a blocked thread, and expires in an idle one', async (t) => {
  using _ = startLoopTime()
  const startedMs = performance.now()
  const expire = t.mock.fn()
  setTimeout(expire, 50)
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100)
  await setImmediate()
  await setImmediate()
  assert.deepEqual([expire.mock.callCount(), performance.now() - startedMs < 50], [0, true])
  await eventually(() => expire.mock.callCount() === 1)
})
