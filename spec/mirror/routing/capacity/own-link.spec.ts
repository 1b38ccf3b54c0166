import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PeerRpc } from '../../../../lib/base/core/messaging.ts'
import type { Member } from '../../../../lib/base/core/peer.ts'
import { encodeCapacity } from '../../../../lib/mirror/routing/capacity/messages.ts'
import { OwnLink } from '../../../../lib/mirror/routing/capacity/own-link.ts'
import { CapacityTests, maxTestsPerMinute } from '../../../../lib/mirror/routing/capacity/service.ts'
import { maxTestBytes } from '../../../../lib/mirror/routing/ranking/capacity.ts'
import { sourcePolicy } from '../../../../lib/mirror/routing/ranking/policy.ts'
import { fakeMember, fakeMembership, recordingLog } from '../../../support/fake-cluster.ts'

const rate = 1e6
const near = (name: string, options = {}): Member => ({ ...fakeMember(name, options), rttMs: 1 })
const suspect = near('suspect')

/** A peer's name determines its behaviour. All but `fast` send only half of the tested rate, and `queued` extends the timeout. */
function setUp(...peers: Member[]) {
  const state = { nowMs: 0 }
  const membership = fakeMembership([suspect, ...peers])
  let handler: Parameters<PeerRpc['handle']>[1] = () => []
  const respond = (frame: Uint8Array) => Array.fromAsync(handler(suspect.record.peerId, frame))
  const rpc: PeerRpc = {
    handle(_, one) {
      handler = one
    },
    async request(to, _, frame, { timeoutMs }) {
      const name = membership.get(to)?.record.name
      const frames = await respond(frame)
      if (name === 'old' || (name === 'crashing' && frames.length > 0)) throw new Error('reset')
      const sendMs = (Buffer.concat(frames).length * 1000) / (name === 'fast' ? 10 * rate : rate / 2)
      const isLate = name === 'frozen' || (name !== 'queued' && sendMs > timeoutMs)
      // Concurrent responses arrive in the order of their durations.
      for (let turn = 0; turn < sendMs / 100; turn++) await new Promise(setImmediate)
      state.nowMs += isLate ? timeoutMs : sendMs
      if (isLate) throw new Error('timeout')
      return frames
    },
  }
  const clock = { monotonicMs: () => state.nowMs, wallMs: () => state.nowMs }
  const link = new OwnLink({ membership, rpc, clock, log: recordingLog() })
  new CapacityTests({
    membership,
    rpc,
    clock,
    store: {},
    isDownloading: () => false,
    log: recordingLog(),
  })
  async function isFull(): Promise<boolean> {
    await link.test(suspect.record.peerId, rate)
    return link.isFull(rate) === true
  }
  return { state, link, isFull, respond }
}

test('a link is full only if a third node responds, but its data arrives too slowly', async () => {
  for (const name of ['slow', 'queued', 'fast', 'old', 'frozen', 'crashing'])
    assert.equal(await setUp(near(name)).isFull(), name === 'slow' || name === 'queued', name)
})

test('the suspect, a suspected member and another zone prove nothing', async () => {
  const peers = [near('a', { state: 'suspect' }), near('b', { zone: 'far' })]
  assert.equal(await setUp(...peers).isFull(), false)
})

test('one slow third node proves nothing beside a fast one', async () => {
  assert.equal(await setUp(near('slow'), near('fast')).isFull(), false)
})

test('a full link excuses no lower rate, and the result expires', async () => {
  const { state, link, isFull } = setUp(near('slow'))
  assert.deepEqual([await isFull(), link.isFull(rate / 2)], [true, undefined])
  state.nowMs += sourcePolicy.forgetMs
  assert.equal(link.isFull(rate), undefined)
})

test('a node sends a limited number of samples, and its refusal proves nothing', async () => {
  const { respond, isFull } = setUp(near('slow'))
  const sample = () => respond(encodeCapacity({ type: 'sample', bytesPerSecond: rate }))
  for (let count = 0; count < maxTestsPerMinute; count++) assert.notEqual((await sample()).length, 0)
  assert.deepEqual([await sample(), await isFull()], [[], false])
})

test('the size of a sample is limited', async () => {
  const frames = await setUp().respond(encodeCapacity({ type: 'sample', bytesPerSecond: 2 ** 50 }))
  assert.equal(Buffer.concat(frames).length, maxTestBytes)
})
