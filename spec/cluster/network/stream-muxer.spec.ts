import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import type { MessageStream, Stream } from '@libp2p/interface'
import { multiaddrConnectionPair } from '@libp2p/utils'
import { streamMuxer } from '../../../lib/cluster/network/stream-muxer.ts'
import { elapse } from '../../support/elapse.ts'
import { eventually } from '../../support/eventually.ts'

/** Frame types (the second header byte) and the header size, from "Framing" in the yamux specification. */
const frameType = { data: 0, windowUpdate: 1 }
const headerBytes = 12

/** Records the data that one end of a connection receives, one entry per write. */
class Wire {
  readonly pieces: Buffer[] = []

  constructor(receiver: MessageStream) {
    receiver.addEventListener('message', ({ data }) => this.pieces.push(Buffer.from(data.subarray())))
  }

  count(type: number): number {
    return this.pieces.filter((piece) => piece[1] === type).length
  }
}

/** Opens a stream whose remote end counts received bytes, and records the writes of both ends. */
async function connect(t: TestContext) {
  const [outbound, inbound] = multiaddrConnectionPair()
  const wires = { there: new Wire(inbound), back: new Wire(outbound) }
  const factory = streamMuxer({})()
  const [dialer, listener] = [factory.createStreamMuxer(outbound), factory.createStreamMuxer(inbound)]
  // An open connection would keep the shared timer running, which a later test replaces with a mock.
  t.after(() => {
    for (const connection of [outbound, inbound]) connection.abort(new Error('the test has ended'))
  })
  const accepted = Promise.withResolvers<Stream>()
  listener.addEventListener('stream', ({ detail }) => accepted.resolve(detail))
  const stream = await dialer.createStream()
  const end = { stream: await accepted.promise, receivedBytes: 0 }
  end.stream.addEventListener('message', ({ data }) => {
    end.receivedBytes += data.byteLength
  })
  return { stream, end, wires }
}

test('each frame takes one write, and small messages cause no window update', async (t) => {
  const { stream, end, wires } = await connect(t)
  for (let i = 1; i <= 60; i++) {
    stream.send(new Uint8Array(1000))
    await eventually(() => end.receivedBytes === 1000 * i, { what: `message ${i}` })
  }
  const data = wires.there.pieces.filter((piece) => piece[1] === frameType.data)
  assert.deepEqual(
    data.map((piece) => piece.length),
    Array.from(data, () => headerBytes + 1000),
  )
  assert.equal(data.length, 60)
  assert.equal(wires.back.count(frameType.windowUpdate), 1, 'the one that accepts the stream')
})

test('transfers much larger than the window complete even if the reader pauses', async (t) => {
  const { stream, end, wires } = await connect(t)
  const total = 8 * 2 ** 20
  let sentBytes = 0
  const fill = (): void => {
    while (sentBytes < total) {
      sentBytes += 40_000
      if (!stream.send(new Uint8Array(40_000))) return
    }
  }
  stream.addEventListener('drain', fill)
  fill()
  for (let pause = 0; pause < 5; pause++) {
    end.stream.pause()
    await elapse(20, "the reader's pause")
    const { receivedBytes } = end
    end.stream.resume()
    await eventually(() => end.receivedBytes > receivedBytes || receivedBytes === sentBytes, {
      what: 'more after a pause',
    })
  }
  await eventually(() => end.receivedBytes >= total, { what: 'all bytes' })
  assert.ok(wires.back.count(frameType.windowUpdate) < total / (64 * 1024))
})

test('an idle connection stays open, and an unresponsive one closes within ten seconds of sending data', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] })
  const [outbound, inbound] = multiaddrConnectionPair()
  const factory = streamMuxer({})()
  const ends = [factory.createStreamMuxer(outbound), factory.createStreamMuxer(inbound)]
  t.after(() => Promise.all(ends.map((end) => end.close())))
  const pass = async (seconds: number) => {
    for (let second = 0; second < seconds; second++) {
      t.mock.timers.tick(1_000)
      // The connection is in memory, and delivers a ping and its response within two turns.
      await setImmediate()
      await setImmediate()
    }
  }
  const stream = await ends[0]?.createStream()
  await pass(60)
  assert.equal(outbound.status, 'open')
  // Simulates a firewall that has dropped its connection state and discards all packets.
  inbound.pause()
  stream?.send(Buffer.from('request'))
  await pass(10)
  assert.notEqual(outbound.status, 'open')
})
