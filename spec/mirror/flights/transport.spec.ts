import assert from 'node:assert/strict'
import { test } from 'node:test'
import { maxDatagramBodySizeBytes } from '../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { bundle, unbundle } from '../../../lib/mirror/flights/bundle.ts'
import { decodeFlightMessage, encodeFlightMessage } from '../../../lib/mirror/flights/planner/messages.ts'
import { FlightTransport } from '../../../lib/mirror/flights/transport.ts'
import { fakeDigest, fakeMember, recordingMetrics } from '../../support/fake-cluster.ts'
import { fc } from '../../support/fast-check.ts'

const peer = fakeMember('steward')
const { peerId } = peer.record
const question = { type: 'ask', registry: 'docker.io', digest: fakeDigest('blob') } as const
const answer = { ...question, type: 'status', state: 'open', offset: 7, sizeBytes: 9, quietMs: 0 } as const

function setUp() {
  const ways: string[] = []
  const received: string[] = []
  const sent: Uint8Array[] = []
  let deliver = (_from: PeerId, _body: Uint8Array): void => {}
  const time = { ms: 0 }
  const transport = new FlightTransport({
    clock: { monotonicMs: () => time.ms, wallMs: () => time.ms },
    datagrams: {
      available: () => true,
      send(_to, body) {
        ways.push('datagram')
        sent.push(body)
      },
      onDatagram: (listener) => {
        deliver = (from, body) => listener(from, body, { host: '127.0.0.1', port: 1 })
      },
    },
    rpc: {
      handle: () => {},
      async request(_peer, _protocol, body) {
        ways.push('stream')
        assert.equal(decodeFlightMessage(body)?.type, 'ask')
        return [encodeFlightMessage(answer)]
      },
    },
    memberOf: (id) => (id === peerId ? peer : undefined),
    metrics: recordingMetrics(),
    receive: (_from, { type }) => void received.push(type),
  })
  /** Sends a question, and lets the transport flush it. */
  const ask = async () => transport.send(peerId, question)
  return { transport, ask, time, ways, received, sent, deliver: (body: Uint8Array) => deliver(peerId, body) }
}

test('falls back to a stream for a peer that datagrams do not reach', async () => {
  const { ask, time, ways, received, deliver } = setUp()
  for (; time.ms < 1000; time.ms += 250) await ask()
  await new Promise(setImmediate)
  assert.deepEqual(ways, ['datagram', 'datagram', 'stream', 'stream'])
  assert.deepEqual(received, ['status', 'status'])
  deliver(encodeFlightMessage(question))
  await ask()
  assert.equal(ways.at(-1), 'datagram', 'one came from it: they get through again')
})

test('sends the requests of many concurrent layers as datagrams', async () => {
  const { ask, ways } = setUp()
  for (let layer = 0; layer < 14; layer++) await ask()
  assert.deepEqual(new Set(ways), new Set(['datagram']))
})

test('opens no stream while responses are late, but still notices a block', async () => {
  const { ask, time, ways, deliver } = setUp()
  const askFor = async (durationMs: number) => {
    for (const endMs = time.ms + durationMs; time.ms < endMs; time.ms += 100) await ask()
  }
  for (const responseMs of [400, 1000, 1800, 1500]) {
    await askFor(responseMs)
    deliver(encodeFlightMessage(answer))
  }
  assert.deepEqual(new Set(ways), new Set(['datagram']))
  await askFor(5000)
  assert.equal(ways.at(-1), 'stream')
})

test('keeps using datagrams for a peer that responds', async () => {
  const { ask, ways, deliver } = setUp()
  for (let turn = 0; turn < 9; turn++) {
    await ask()
    deliver(encodeFlightMessage(answer))
  }
  assert.deepEqual(new Set(ways), new Set(['datagram']))
})

test('joins simultaneous messages for a peer, in order and within the size limit', async () => {
  const [sender, receiver] = [setUp(), setUp()]
  const messages = Array.from({ length: 60 }, (_, index) => (index % 3 === 0 ? question : answer))
  for (const message of messages) sender.transport.send(peerId, message)
  await new Promise(setImmediate)
  assert.ok(sender.sent.length <= 5, `${sender.sent.length} datagrams`)
  assert.ok(sender.sent.every(({ length }) => length <= maxDatagramBodySizeBytes))
  for (const body of sender.sent) receiver.deliver(body)
  assert.deepEqual(
    receiver.received,
    messages.map(({ type }) => type),
  )
})

test('a damaged bundle never throws, and yields no more bytes than it has', async () => {
  const whole = bundle(encodeFlightMessage(question), [encodeFlightMessage(answer)])
  const place = fc.nat(whole.length - 1)
  const property = fc.property(place, place, fc.nat(255), (end, at, byte) => {
    const damaged = Uint8Array.from(whole).fill(byte, at, at + 1)
    for (const body of [damaged, damaged.subarray(0, end)]) {
      assert.ok(Buffer.concat(unbundle(body)).length <= body.length)
      setUp().deliver(body)
    }
  })
  await fc.assert(property, { seed: 1, numRuns: 300 })
})
