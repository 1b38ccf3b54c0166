import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  GossipQueue,
  gossipFanout,
  retransmitBudget,
} from '../../../../lib/cluster/membership/machine/gossip-queue.ts'
import { defaultSettings } from '../../../../lib/cluster/membership/machine/settings.ts'

/** Limits the number of updates that fit in a packet. */
function upTo(limit: number): () => boolean {
  let left = limit
  return () => left-- > 0
}

test('sends each update up to its retransmit budget, least sent first', () => {
  const queue = new GossipQueue<number>()
  queue.add(1)
  assert.deepEqual(queue.take(upTo(10), 3), [1])
  queue.add(2)
  assert.deepEqual(queue.take(upTo(1), 3), [2])
  assert.deepEqual(queue.take(upTo(10), 3), [1, 2])
  assert.deepEqual(queue.take(upTo(10), 3), [1, 2])
  assert.deepEqual([queue.take(upTo(10), 3).length, queue.size], [0, 0])
})

test('a new update resets the transmission count, and an unsent one keeps its position', () => {
  const queue = new GossipQueue<number>()
  for (const member of [1, 2, 1]) queue.add(member)
  assert.equal(queue.size, 2)
  assert.deepEqual(queue.take(upTo(2), 2), [1, 2])
  queue.add(1)
  assert.deepEqual([queue.take(upTo(3), 2), queue.take(upTo(3), 2)], [[1, 2], [1]])
  queue.add(3)
  queue.drop(3)
  assert.equal(queue.size, 0)
})

test('budgets grow with the logarithm of the members', () => {
  assert.deepEqual([1, 9, 50, 99, 1000, 9999].map(retransmitBudget), [4, 4, 8, 8, 16, 16])
})

test('the fanout grows with the backlog up to a limit', () => {
  const fanouts = [0, 1, 156, 208, 1000, 10_000].map((waiting) => gossipFanout(waiting, defaultSettings))
  assert.deepEqual(fanouts, [3, 3, 3, 4, 20, 24])
})
