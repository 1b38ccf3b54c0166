import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { DatagramTransport } from '../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { LastSeen } from '../../../lib/mirror/routing/last-seen.ts'

const one = 'one' as PeerId

test('records when a datagram last arrived from a peer, and forwards it to the listener', () => {
  let nowMs = 1000
  const heard = new LastSeen({ monotonicMs: () => nowMs, wallMs: () => 0 })
  let deliver: Parameters<DatagramTransport['onDatagram']>[0] = () => assert.fail('nobody listens')
  const bodies: Uint8Array[] = []
  const datagrams = heard.listenTo({
    send: () => {},
    available: () => true,
    onDatagram: (listener) => {
      deliver = listener
    },
  })
  datagrams.onDatagram((_, body) => bodies.push(body))
  assert.equal(heard.agoMs(one), undefined)
  deliver(one, Uint8Array.of(1), { host: '192.0.2.1', port: 5001 })
  nowMs += 250
  assert.equal(heard.agoMs(one), 250)
  assert.deepEqual(bodies, [Uint8Array.of(1)])
})

test('evicts the least recently seen peer to limit memory', () => {
  const heard = new LastSeen({ monotonicMs: () => 0, wallMs: () => 0 })
  heard.heard(one)
  for (let index = 0; index < 16_384; index++) heard.heard(`peer ${index}` as PeerId)
  assert.equal(heard.agoMs(one), undefined)
  assert.equal(heard.agoMs('peer 0' as PeerId), 0)
})
