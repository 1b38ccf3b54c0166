import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { type TestContext, test } from 'node:test'
import { rpcProtocols } from '../../../lib/base/core/messaging.ts'
import { readAllFrames } from '../../../lib/cluster/network/frame-stream.ts'
import { encodeEnd, encodeFrame } from '../../../lib/cluster/network/frames.ts'
import { elapse } from '../../support/elapse.ts'
import { eventually } from '../../support/eventually.ts'
import { useLoopTime } from '../../support/loop-time.ts'
import { makeTestAuthority, makeTestCluster } from '../../support/test-trust.ts'
import { startRawPeer } from './raw-peer.ts'
import { startHost, type TestHost, type TestHostOptions } from './test-host.ts'

useLoopTime()

const authority = await makeTestAuthority()
const options = { timeoutMs: 5_000, maxAnswerSizeBytes: 64 * 2 ** 20 }

async function pair(t: TestContext, hostOptions: TestHostOptions = {}): Promise<[TestHost, TestHost]> {
  const set = [...(await makeTestCluster({ nodes: [{ name: 'a' }, { name: 'b' }], authority })).values()]
  const [a, b] = await Promise.all(set.map((one) => startHost(t, one, hostOptions)))
  assert.ok(a && b)
  a.host.setAddressBook((peerId) => (peerId === b.peerId ? [b.endpoint] : []))
  b.host.setAddressBook((peerId) => (peerId === a.peerId ? [a.endpoint] : []))
  return [a, b]
}

function refused(host: TestHost, reason: string): number {
  return host.recorder.counted('starling_rpc_refused_total', { reason })
}

test('the handler learns the sender and its frames are returned as the response', async (t) => {
  const [a, b] = await pair(t)
  b.host.handle(rpcProtocols.catalog, (from, frame) => [Buffer.from(from), frame, new Uint8Array()])
  const sent = randomBytes(100_000)
  const answer = await a.host.request(b.peerId, rpcProtocols.catalog, sent, options)
  assert.equal(Buffer.from(answer[0] ?? []).toString(), a.peerId)
  assert.deepEqual(answer[1], Uint8Array.from(sent))
  assert.deepEqual(answer.slice(2), [new Uint8Array()])
})

test('a response without frames is an empty list', async (t) => {
  const [a, b] = await pair(t)
  b.host.handle(rpcProtocols.probe, () => [])
  assert.deepEqual(await a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), options), [])
})

test('both sides of a connection can send requests', async (t) => {
  const [a, b] = await pair(t)
  a.host.handle(rpcProtocols.probe, () => [Uint8Array.of(1)])
  b.host.handle(rpcProtocols.probe, () => [Uint8Array.of(2)])
  assert.deepEqual(await a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), options), [
    Uint8Array.of(2),
  ])
  assert.deepEqual(await b.host.request(a.peerId, rpcProtocols.probe, new Uint8Array(), options), [
    Uint8Array.of(1),
  ])
  assert.equal(a.host.connections().length, 1)
})

test('simultaneous requests between two nodes leave one connection', async (t) => {
  const [a, b] = await pair(t, { duplicateGraceMs: 200 })
  for (const { host } of [a, b]) host.handle(rpcProtocols.probe, () => [])
  await Promise.all([
    a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), options),
    b.host.request(a.peerId, rpcProtocols.probe, new Uint8Array(), options),
  ])
  await eventually(() => a.host.connections().length === 1 && b.host.connections().length === 1)
  assert.deepEqual(await a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), options), [])
})

for (const isPooled of [false, true]) {
  test(`a request survives that the peer closes its connection as a duplicate (${isPooled ? 'pooled' : 'new'} stream)`, async (t) => {
    const [, b] = await pair(t)
    const raw = await startRawPeer(t, authority)
    await raw.connect(b)
    await raw.connect(b, { force: true })
    await eventually(() => b.host.connections().length === 2)
    let requests = 0
    await raw.node.libp2p.handle(rpcProtocols.probe, (stream, connection) => {
      stream.addEventListener('message', () => {
        if (requests++ === Number(isPooled)) void connection.close()
        else stream.send(encodeEnd())
      })
    })
    const request = () => b.host.request(raw.peerId, rpcProtocols.probe, Uint8Array.of(1), options)
    if (isPooled) await request()
    assert.deepEqual(await request(), [])
    assert.equal(requests, 2 + Number(isPooled))
  })
}

test('a large response arrives intact', async (t) => {
  const [a, b] = await pair(t)
  const part = randomBytes(256 * 1024)
  b.host.handle(rpcProtocols.catalog, function* () {
    for (let index = 0; index < 96; index++) yield part
  })
  const long = { ...options, timeoutMs: 20_000 }
  const answer = await a.host.request(b.peerId, rpcProtocols.catalog, new Uint8Array(), long)
  assert.equal(answer.length, 96)
  assert.ok(answer.every((frame) => part.equals(frame)))
})

test('a slow reader applies backpressure and still receives the complete response', async (t) => {
  const [, b] = await pair(t)
  const raw = await startRawPeer(t, authority)
  let produced = 0
  b.host.handle(rpcProtocols.catalog, function* () {
    for (; produced < 256; produced++) yield new Uint8Array(64 * 1024)
  })
  const stream = await raw.open(b, rpcProtocols.catalog)
  let received = 0
  stream.addEventListener('message', (event) => {
    received += event.data.byteLength
  })
  stream.pause()
  stream.send(encodeFrame(Uint8Array.of(1)))
  await eventually(() => produced > 0)
  // A round trip on the same connection delivers every window update that could release more frames.
  b.host.handle(rpcProtocols.probe, () => [])
  const probe = await raw.open(b, rpcProtocols.probe)
  await eventually(
    async () => {
      const before = produced
      for (let trip = 0; trip < 5; trip++) {
        probe.send(encodeFrame(Uint8Array.of(1)))
        await readAllFrames(probe, { maxFrameSizeBytes: 100, signal: AbortSignal.timeout(10_000) })
      }
      return produced === before
    },
    { what: 'the handler stops producing frames' },
  )
  const ahead = produced
  assert.ok(ahead < 64, `${ahead} of 256 frames were made for a reader that reads nothing`)
  stream.resume()
  const size = 256 * (64 * 1024 + 4) + 4
  await eventually(() => received === size, { what: `${size} bytes` })
})

test('a stalled reader times out', async (t) => {
  const [, b] = await pair(t, { rpcLimits: { stallTimeoutMs: 200 } })
  const raw = await startRawPeer(t, authority)
  b.host.handle(rpcProtocols.catalog, function* () {
    for (;;) yield new Uint8Array(64 * 1024)
  })
  const stream = await raw.open(b, rpcProtocols.catalog)
  stream.pause()
  stream.send(encodeFrame(Uint8Array.of(1)))
  await eventually(() => refused(b, 'stalled') === 1)
})

test('a stream without a request times out', async (t) => {
  const [, b] = await pair(t, { rpcLimits: { requestTimeoutMs: 200 } })
  const raw = await startRawPeer(t, authority)
  b.host.handle(rpcProtocols.probe, () => [])
  const stream = await raw.open(b, rpcProtocols.probe)
  stream.send(Uint8Array.of(0, 0))
  await eventually(() => refused(b, 'silent') === 1 && stream.status !== 'open')
})

test('an unknown protocol is rejected', async (t) => {
  const [, b] = await pair(t)
  const raw = await startRawPeer(t, authority)
  await assert.rejects(raw.open(b, '/echo/1.0.0'), { name: 'UnsupportedProtocolError' })
})

test('a handler stops producing frames after the client has gone', async (t) => {
  const [a, b] = await pair(t)
  let produced = 0
  let finished = false
  b.host.handle(rpcProtocols.catalog, async function* () {
    try {
      for (;;) {
        produced++
        yield new Uint8Array(64 * 1024)
        await elapse(1, 'the work for one frame')
      }
    } finally {
      finished = true
    }
  })
  await assert.rejects(
    a.host.request(b.peerId, rpcProtocols.catalog, new Uint8Array(), {
      ...options,
      maxAnswerSizeBytes: 300_000,
    }),
    { code: 'FRAME_TOO_LARGE' },
  )
  await eventually(() => finished)
  assert.ok(produced < 200, `${produced} frames were made for nobody`)
})

test('a request that is too large is refused before it is sent', async (t) => {
  const [a, b] = await pair(t, { rpcLimits: { maxRequestSizeBytes: 1000 } })
  await assert.rejects(a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(1001), options), {
    code: 'FRAME_TOO_LARGE',
  })
})

test('the server rejects an oversized request by its length prefix', async (t) => {
  const set = [...(await makeTestCluster({ nodes: [{ name: 'a' }, { name: 'b' }] })).values()]
  assert.ok(set[0] && set[1])
  const a = await startHost(t, set[0])
  const b = await startHost(t, set[1], { rpcLimits: { maxRequestSizeBytes: 1000 } })
  b.host.handle(rpcProtocols.probe, () => [])
  await a.host.connectPeer(b.peerId, [b.endpoint], 5_000)
  await assert.rejects(a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(100_000), options), {
    code: 'PEER_UNREACHABLE',
  })
  await eventually(() => refused(b, 'too-large') === 1)
})

test('an oversized response frame aborts the response', async (t) => {
  const [a, b] = await pair(t, { rpcLimits: { maxAnswerFrameSizeBytes: 1000 } })
  b.host.handle(rpcProtocols.probe, () => [new Uint8Array(1001)])
  await assert.rejects(a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), options), {
    code: 'PEER_UNREACHABLE',
  })
  await eventually(() => refused(b, 'too-large') === 1)
})

test('a handler error resets the stream instead of truncating the response', async (t) => {
  const [a, b] = await pair(t)
  b.host.handle(rpcProtocols.catalog, function* () {
    yield Uint8Array.of(1)
    throw new Error('the handler is broken')
  })
  await assert.rejects(a.host.request(b.peerId, rpcProtocols.catalog, new Uint8Array(), options), {
    code: 'PEER_UNREACHABLE',
  })
  await eventually(() => refused(b, 'failed') === 1)
  assert.ok(b.recorder.warned(/the handler is broken/))
})

test('a request to an unresponsive handler times out', async (t) => {
  const [a, b] = await pair(t)
  b.host.handle(rpcProtocols.probe, async function* () {
    await new Promise(() => {})
    yield Uint8Array.of(1)
  })
  // The timeout also covers a handshake, which can take longer on a busy machine.
  await a.host.connect(b.endpoint, 5_000)
  await assert.rejects(
    a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), { ...options, timeoutMs: 200 }),
    { code: 'PEER_UNREACHABLE', message: /no response within 200 ms/ },
  )
})

test('a protocol without a handler is rejected', async (t) => {
  const [a, b] = await pair(t)
  await assert.rejects(a.host.request(b.peerId, rpcProtocols.membership, new Uint8Array(), options), {
    code: 'PEER_UNREACHABLE',
    message: /does not support/,
  })
})

test('a peer without a known address is unreachable', async (t) => {
  const [a, b] = await pair(t)
  a.host.setAddressBook(() => [])
  await assert.rejects(a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), options), {
    code: 'PEER_UNREACHABLE',
    message: /no address is known/,
  })
})

test('requests over the per-peer concurrency limit are rejected and the others succeed', async (t) => {
  const [a, b] = await pair(t, { rpcLimits: { maxInboundPerPeer: 4 } })
  let release = () => {}
  const gate = new Promise<void>((resolve) => {
    release = resolve
  })
  b.host.handle(rpcProtocols.probe, async function* () {
    await gate
    yield Uint8Array.of(1)
  })
  const all = Array.from({ length: 10 }, () =>
    a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), options),
  )
  const settled = Promise.allSettled(all)
  await eventually(() => refused(b, 'busy') === 6)
  release()
  const results = await settled
  assert.equal(results.filter(({ status }) => status === 'fulfilled').length, 4)
  assert.deepEqual(await a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), options), [
    Uint8Array.of(1),
  ])
})

test('outbound requests are limited per peer', async (t) => {
  const [a, b] = await pair(t, { rpcLimits: { maxOutboundPerPeer: 2 } })
  const released = Promise.withResolvers<void>()
  b.host.handle(rpcProtocols.probe, async function* () {
    await released.promise
    yield Uint8Array.of(1)
  })
  const all = Array.from({ length: 5 }, () =>
    a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), options),
  )
  let rejections = 0
  for (const request of all) request.catch(() => rejections++)
  await eventually(() => rejections === 3)
  released.resolve()
  const results = await Promise.allSettled(all)
  assert.equal(results.filter(({ status }) => status === 'fulfilled').length, 2)
})

test('after a peer has restarted at another port the next request finds it', async (t) => {
  const [a, b] = await pair(t)
  b.host.handle(rpcProtocols.probe, () => [Uint8Array.of(1)])
  await a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), options)
  const states: string[] = []
  a.host.onConnection((peerId, state) => states.push(`${state} ${peerId === b.peerId}`))
  await b.host.stop()
  await eventually(() => a.host.connections().length === 0)
  const again = await startHost(t, b.credentials)
  again.host.handle(rpcProtocols.probe, () => [Uint8Array.of(2)])
  a.host.setAddressBook(() => [again.endpoint])
  assert.deepEqual(await a.host.request(b.peerId, rpcProtocols.probe, new Uint8Array(), options), [
    Uint8Array.of(2),
  ])
  assert.deepEqual(states, ['closed true', 'open true'])
})

test('disconnect closes open connections', async (t) => {
  const [a, b] = await pair(t)
  await a.host.connect(b.endpoint, 5_000)
  await a.host.disconnect(b.peerId)
  await eventually(() => a.host.connections().length === 0 && b.host.connections().length === 0)
})

test('disconnect keeps connections younger than the minimum age', async (t) => {
  const [a, b] = await pair(t)
  await a.host.connect(b.endpoint, 5_000)
  await a.host.disconnect(b.peerId, 3_600_000)
  assert.equal(a.host.connections().length, 1)
  await eventually(async () => {
    await a.host.disconnect(b.peerId, 5)
    return a.host.connections().length === 0
  })
})
