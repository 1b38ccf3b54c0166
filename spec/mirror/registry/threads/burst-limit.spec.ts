import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { limitBursts } from '../../../../lib/mirror/registry/threads/burst-limit.ts'

test('drops and counts the excess of one turn, even if it awaits promises', async () => {
  const sent: number[] = []
  const dropped: number[] = []
  const send = limitBursts<number>(
    2,
    (item) => sent.push(item),
    (count) => dropped.push(count),
  )
  for (const item of [1, 2, 3, 4, 5]) send(await Promise.resolve(item))
  await nextTurn()
  send(6)
  await nextTurn()
  assert.deepEqual({ sent, dropped }, { sent: [1, 2, 6], dropped: [3] })
})
