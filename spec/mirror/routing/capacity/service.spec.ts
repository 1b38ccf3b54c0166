import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PeerRpc } from '../../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import {
  type CapacityMessage,
  decodeCapacity,
  encodeCapacity,
} from '../../../../lib/mirror/routing/capacity/messages.ts'
import { CapacityTests, maxTestsPerMinute } from '../../../../lib/mirror/routing/capacity/service.ts'
import { maxTestBytes } from '../../../../lib/mirror/routing/ranking/capacity.ts'
import { fakeMembership, recordingLog } from '../../../support/fake-cluster.ts'
import { fc } from '../../../support/fast-check.ts'
import { peer } from '../../flights/planner/support.ts'

const leader = peer(0)
const rate = 1e6
const healthy = { nowMs: 0, linkRate: 100 * rate, diskRate: 100 * rate, isDownloading: true, isFull: false }

/** A leader and two followers. Receiving and writing advance their clock. */
function setUp(change: Partial<typeof healthy> = {}) {
  const state = { ...healthy, ...change }
  const writes: number[] = []
  const handlers = new Map<PeerId, Parameters<PeerRpc['handle']>[1]>()
  async function send(from: PeerId, to: PeerId, frame: Uint8Array) {
    const frames = await Array.fromAsync((handlers.get(to) ?? assert.fail('unsupported'))(from, frame))
    state.nowMs += (Buffer.concat(frames).length * 1000) / state.linkRate
    return frames
  }
  const node = (self: PeerId) =>
    new CapacityTests({
      membership: fakeMembership([]),
      rpc: {
        handle: (_, handler) => handlers.set(self, handler),
        request: (to, _, frame) => send(self, to, frame),
      },
      store: {
        async testWrite(sizeBytes) {
          if (state.isFull) throw new Error('no space left')
          writes.push(sizeBytes)
          state.nowMs += (sizeBytes * 1000) / state.diskRate
        },
      },
      isDownloading: () => state.isDownloading,
      clock: { monotonicMs: () => state.nowMs, wallMs: () => state.nowMs },
      log: recordingLog(),
    })
  node(leader)
  const request = (message: CapacityMessage) => send(peer(1), leader, encodeCapacity(message))
  return { state, writes, request, first: node(peer(1)), second: node(peer(2)) }
}

async function passes(follower: CapacityTests, bytesPerSecond = rate, peerId = leader) {
  await follower.test(peerId, bytesPerSecond)
  return follower.hasPassed(peerId, bytesPerSecond)
}

test('a leader passes only if both its link and its disk are faster than its download', async () => {
  assert.equal(await passes(setUp().first), true)
  for (const change of [{ linkRate: rate }, { diskRate: rate }, { isFull: true }])
    assert.equal(await passes(setUp(change).first), false, JSON.stringify(change))
})

test('a leader that lacks the protocol fails', async () => {
  assert.equal(await passes(setUp().first, rate, peer(9)), false)
})

test('followers share one test, until the download becomes much slower', async () => {
  const { first, second, state, writes } = setUp()
  assert.deepEqual(await Promise.all([passes(first), passes(second, 0.6 * rate)]), [true, true])
  assert.equal(writes.length, 1)
  state.diskRate = 0.4 * rate
  assert.equal(await passes(second, 0.4 * rate), false)
})

test("one follower's slow link does not fail the leader for another", async () => {
  const { first, second, state } = setUp({ linkRate: rate })
  assert.equal(await passes(first), false)
  state.linkRate = healthy.linkRate
  assert.equal(await passes(second), true)
})

test('peers can make a node write only a limited amount per minute, and nothing while it is idle', async () => {
  const { request, state, writes } = setUp({ isDownloading: false })
  const flood = () =>
    Promise.all(Array.from({ length: 50 }, () => request({ type: 'test', bytesPerSecond: 2 ** 50 })))
  await flood()
  assert.equal(writes.length, 0)
  state.isDownloading = true
  for (const minute of [1, 2]) {
    await flood()
    assert.deepEqual(writes, Array(minute * maxTestsPerMinute).fill(maxTestBytes))
    state.nowMs += 60_000
  }
})

test('a node sends data only to a leader that it is testing', async () => {
  assert.deepEqual(await setUp().request({ type: 'fill', bytesPerSecond: rate }), [])
})

test('a damaged message is rejected, or decodes to a valid one', async () => {
  const valid = encodeCapacity({ type: 'passed', bytesPerSecond: rate })
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: valid.length }), fc.uint8Array({ maxLength: 16 }), (kept, rest) => {
      try {
        const message = decodeCapacity(Buffer.concat([valid.subarray(0, kept), rest]))
        assert.deepEqual(decodeCapacity(encodeCapacity(message)), message)
      } catch (error) {
        assert.equal((error as { code?: string }).code, 'WIRE_MALFORMED')
      }
    }),
  )
})
