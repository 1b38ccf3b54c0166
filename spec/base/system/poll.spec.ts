import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Poll } from '../../../lib/base/system/poll.ts'
import { TaskQueue } from '../../../lib/base/system/task-queue.ts'

test('tasks run sequentially and a failure does not block later tasks', async () => {
  const queue = new TaskQueue()
  const log: string[] = []
  const task = (name: string) => async () => {
    log.push(`${name} begins`)
    await Promise.resolve()
    log.push(`${name} ends`)
    if (name === 'b') throw new Error('b failed')
    return name
  }
  const results = await Promise.allSettled(['a', 'b', 'c'].map((name) => queue.run(task(name))))
  assert.deepEqual(
    results.map(({ status }) => status),
    ['fulfilled', 'rejected', 'fulfilled'],
  )
  assert.deepEqual(log, ['a begins', 'a ends', 'b begins', 'b ends', 'c begins', 'c ends'])
})

test('slow polls never overlap, and stop waits for the current one', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] })
  const ends: (() => void)[] = []
  const poll = new Poll(100, () => new Promise((resolve) => void ends.push(resolve)))
  t.after(() => poll.stop())
  poll.start()
  t.mock.timers.tick(1000)
  await Promise.resolve()
  assert.equal(ends.length, 1)
  let hasStopped = false
  const stopped = poll.stop().then(() => {
    hasStopped = true
  })
  await new Promise(setImmediate)
  assert.equal(hasStopped, false)
  ends[0]?.()
  await stopped
  t.mock.timers.tick(1000)
  await new Promise(setImmediate)
  assert.equal(ends.length, 1)
})
