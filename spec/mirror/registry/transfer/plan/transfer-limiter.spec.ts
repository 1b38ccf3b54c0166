import assert from 'node:assert/strict'
import { test } from 'node:test'
import { chargeBytes } from '../../../../../lib/mirror/registry/transfer/plan/rate-limit.ts'
import { TransferLimiter } from '../../../../../lib/mirror/registry/transfer/plan/transfer-limiter.ts'
import { fc } from '../../../../support/fast-check.ts'
import { singleFlow } from '../single-flow.ts'

const free = {
  bytesPerSecond: Number.POSITIVE_INFINITY,
  bytesPerSecondPerPeer: Number.POSITIVE_INFINITY,
  atOnce: 100,
  atOncePerPeer: 100,
}

test('grants slots up to the per-peer and total limits, and reuses freed slots', () => {
  const limit = new TransferLimiter({ ...free, atOnce: 3, atOncePerPeer: 2 }, singleFlow())
  const first = limit.take('a')
  assert.ok(first !== undefined && limit.take('a') !== undefined)
  assert.equal(limit.take('a'), undefined, 'two for a peer')
  assert.ok(limit.take('b') !== undefined)
  assert.equal(limit.take('c'), undefined, 'three in all')
  first.free()
  first.free()
  assert.ok(limit.take('c') !== undefined)
  assert.equal(limit.take('a'), undefined, 'what was given back twice counts once')
})

test('limits concurrency to what the rate can sustain', () => {
  const limit = new TransferLimiter(
    { ...free, bytesPerSecond: 2 ** 20, bytesPerSecondPerPeer: 2 ** 19 },
    singleFlow(),
  )
  const taken = ['a', 'a', 'a', 'b', 'b', 'c'].map((peer) => limit.take(peer) !== undefined)
  assert.deepEqual(taken, [true, true, false, true, true, false])
})

test('applies changed limits to new requests', () => {
  const limit = new TransferLimiter({ ...free, atOnce: 1 }, singleFlow())
  assert.ok(limit.take('a') !== undefined)
  assert.equal(limit.take('b'), undefined)
  limit.setLimits({ ...free, atOnce: 2 })
  assert.ok(limit.take('b') !== undefined)
})

test('applies the stricter of the per-peer and total rates', () => {
  const limit = new TransferLimiter(
    { ...free, bytesPerSecond: 2 ** 20, bytesPerSecondPerPeer: 2 ** 19 },
    singleFlow(),
  )
  assert.equal(limit.delayMs('a', 2 ** 19, 0), 0, 'the first bytes go at once')
  assert.equal(limit.delayMs('a', 1, 0), 900, 'a peer waits until its bytes are paid for')
  assert.equal(Math.round(limit.delayMs('b', 1, 0)), 400, 'another one only for those of all')
})

test('never exceeds the rate plus a short burst', async () => {
  const asks = fc.array(fc.record({ bytes: fc.nat(100_000), afterMs: fc.nat(500) }), { maxLength: 60 })
  await fc.assert(
    fc.property(asks, fc.integer({ min: 1000, max: 10_000_000 }), (list, rate) => {
      const cell = singleFlow().charged()
      let nowMs = 0
      let gone = 0
      for (const { bytes, afterMs } of list) {
        nowMs += afterMs
        nowMs += chargeBytes(cell, bytes, rate, nowMs)
        // Apart from the burst, all earlier bytes must fit the rate before these are sent.
        assert.ok((gone * 1000) / rate <= nowMs + 101, `${gone} bytes after ${nowMs} ms`)
        gone += bytes
      }
    }),
  )
})
