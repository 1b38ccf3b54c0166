import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { TurnQueue } from '../../../../lib/mirror/registry/threads/turn-queue.ts'

test('a full queue handles its oldest items early, and loses or reorders none', async () => {
  const handled: number[] = []
  const queue = new TurnQueue<number>({ maxPerTurn: 2, maxWaiting: 5 }, (item) => handled.push(item))
  const items = Array.from({ length: 20 }, (_, index) => index)
  for (const item of items) queue.push(item)
  assert.deepEqual(handled, items.slice(0, 15))
  await nextTurn()
  assert.deepEqual(handled, items.slice(0, 17))
  queue.flush()
  assert.deepEqual(handled, items)
})
