import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PeerId } from '../../../lib/core/peer-id.ts'
import { HolderFailure } from '../../../lib/registry/transfer/holder-failure.ts'
import { Holders } from '../../../lib/registry/transfer/holders.ts'

const mib = 2 ** 20

test('retries a stalled holder only after enough time and progress', async () => {
  let nowMs = 0
  const candidates = ['still', 'quick'].map((name) => ({
    peer: { name, peerId: name as PeerId, endpoints: [], addresses: ['127.0.0.1'], registryPort: 6443 },
  }))
  const holders = new Holders({
    candidates: candidates as never,
    patienceMs: 1000,
    ceilingMs: 1000,
    now: () => nowMs,
  })
  const nameAt = async (offset: number) =>
    (await holders.next(offset, true, AbortSignal.timeout(1000))).peer.name
  const still = await holders.next(0, true, AbortSignal.timeout(1000))
  assert.equal(still.peer.name, 'still')
  holders.failed(still, new HolderFailure('slow', 'stalled', 'no byte for 1000 ms'), mib)
  nowMs = 2000
  assert.equal(await nameAt(500 * mib), 'quick')
  nowMs = 11_000
  assert.equal(await nameAt(2 * mib), 'quick', 'the body has hardly gone on')
  assert.equal(await nameAt(500 * mib), 'still')
})

test('a transfer that this node has ended does not ask for a replacement of its parent', async () => {
  const lost: PeerId[] = []
  const holders = new Holders({
    candidates: [{ peer: { name: 'parent', peerId: 'parent' } }] as never,
    patienceMs: 1000,
    ceilingMs: 1000,
    now: () => 0,
    async replace(peerIds) {
      lost.push(...peerIds)
      return []
    },
  })
  const stop = new AbortController()
  const parent = await holders.next(0, true, stop.signal)
  stop.abort()
  holders.failed(parent, new HolderFailure('failed', 'slow', 'released'), mib)
  await assert.rejects(holders.next(mib, true, stop.signal), { name: 'AbortError' })
  assert.deepEqual(lost, [])
})
