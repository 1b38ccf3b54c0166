import assert from 'node:assert/strict'
import { test } from 'node:test'
import { TransferLimiter } from '../../../../lib/mirror/registry/transfer/plan/transfer-limiter.ts'
import { createFlowMemory, SharedFlow } from '../../../../lib/mirror/registry/transfer/shared-flow.ts'

const limits = {
  bytesPerSecond: 2 ** 20,
  bytesPerSecondPerPeer: Number.POSITIVE_INFINITY,
  atOnce: 3,
  atOncePerPeer: 2,
}

test('threads share the concurrency and bandwidth limits of their node', () => {
  const memory = createFlowMemory(2)
  const [one, two] = [0, 1].map((thread) => new TransferLimiter(limits, new SharedFlow(memory, thread)))
  assert.ok(one !== undefined && two !== undefined)
  const back = one.take('a')
  assert.ok(back !== undefined && two.take('a') !== undefined)
  assert.equal(one.take('a'), undefined, 'two for a peer, one from each thread')
  assert.ok(two.take('b') !== undefined)
  assert.equal(one.take('c'), undefined, 'three in all')
  back.free()
  assert.ok(one.take('c') !== undefined)
  assert.equal(one.delayMs('a', 2 ** 20, 1_000_000), 0)
  assert.equal(two.delayMs('b', 1, 1_000_000), 900)
})

test('frees the slots of a crashed thread when its replacement starts', () => {
  const memory = createFlowMemory(2)
  const kept = new TransferLimiter(limits, new SharedFlow(memory, 0))
  const crashed = new TransferLimiter(limits, new SharedFlow(memory, 1))
  assert.ok(kept.take('a') !== undefined)
  assert.ok(crashed.take('a') !== undefined && crashed.take('b') !== undefined)
  assert.equal(kept.take('c'), undefined)
  const next = new TransferLimiter(limits, new SharedFlow(memory, 1))
  assert.ok(next.take('a') !== undefined)
  assert.equal(next.take('a'), undefined, 'that of the other thread still counts')
})

test('every thread counts the downloading peers of all threads, each of them once', () => {
  const memory = createFlowMemory(2)
  const [one, two] = [0, 1].map((thread) => new TransferLimiter(limits, new SharedFlow(memory, thread)))
  assert.ok(one !== undefined && two !== undefined)
  const slots = [one.take('a'), two.take('a'), two.take('b')]
  assert.deepEqual([one.loadWith('a').peers, two.loadWith('a').peers, one.loadWith('c').peers], [2, 2, 3])
  for (const slot of slots) slot?.free()
  assert.deepEqual([one.loadWith('a').peers, two.loadWith('c').peers], [1, 1])
})
