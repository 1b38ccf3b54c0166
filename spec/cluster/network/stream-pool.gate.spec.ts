import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { rpcProtocols } from '../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { readAllFrames, readFirstFrame } from '../../../lib/cluster/network/frame-stream.ts'
import { encodeEnd, encodeFrame } from '../../../lib/cluster/network/frames.ts'
import type { RpcLimits } from '../../../lib/cluster/network/rpc-limits.ts'
import { elapse } from '../../support/elapse.ts'
import { eventually } from '../../support/eventually.ts'
import { useLoopTime } from '../../support/loop-time.ts'
import { makeTestAuthority, makeTestCredentials } from '../../support/test-trust.ts'
import { type RawPeer, startRawPeer } from './raw-peer.ts'
import { startHost, type TestHost } from './test-host.ts'

useLoopTime()

const authority = await makeTestAuthority()

async function start(t: TestContext, rpcLimits: Partial<RpcLimits> = {}): Promise<[RawPeer, TestHost]> {
  const credentials = await makeTestCredentials('node', { authority })
  return [await startRawPeer(t, authority), await startHost(t, credentials, { rpcLimits })]
}

test('one stream carries sequential requests', async (t) => {
  const [raw, b] = await start(t)
  b.host.handle(rpcProtocols.probe, (_from, frame) => [frame])
  const stream = await raw.open(b, rpcProtocols.probe)
  for (const request of [Uint8Array.of(1), Uint8Array.of(2, 3), Uint8Array.of(4)]) {
    stream.send(encodeFrame(request))
    const limits = { maxFrameSizeBytes: 100, signal: AbortSignal.timeout(5_000) }
    assert.deepEqual(await readAllFrames(stream, limits), [request])
  }
  await stream.close()
  await eventually(() => stream.status === 'closed', { what: 'the answering side to close the stream too' })
})

test('limits apply to every request on a reused stream', async (t) => {
  const [raw, b] = await start(t, { maxRequestSizeBytes: 1000, requestTimeoutMs: 200 })
  b.host.handle(rpcProtocols.probe, () => [])
  for (const [reason, bytes] of [
    ['too-large', encodeFrame(new Uint8Array(1001))],
    ['silent', Uint8Array.of(0, 0)],
  ] as const) {
    const refused = () => b.recorder.counted('starling_rpc_refused_total', { reason })
    const stream = await raw.open(b, rpcProtocols.probe)
    stream.send(encodeFrame(Uint8Array.of(1)))
    await readAllFrames(stream, { maxFrameSizeBytes: 100, signal: AbortSignal.timeout(5_000) })
    await elapse(300, 'an idle period beyond the request timeout')
    assert.equal(refused(), 0, 'a stream may rest')
    stream.send(bytes)
    await eventually(() => refused() === 1 && stream.status !== 'open')
  }
})

test('sequential requests reuse a stream, which is replaced if the peer closes it', async (t) => {
  const [raw, a] = await start(t)
  const limits = { timeoutMs: 5_000, maxAnswerSizeBytes: 100 }
  let opened = 0
  let answered = 0
  await raw.node.libp2p.handle(rpcProtocols.probe, async (stream) => {
    opened++
    // Closes after three responses, when the next request may already be in transit.
    for (let left = 3; left > 0; left--) {
      await readFirstFrame(stream, { maxFrameSizeBytes: 100, signal: AbortSignal.timeout(5_000) })
      answered++
      stream.send(encodeEnd())
    }
    await stream.close()
  })
  await raw.connect(a)
  await eventually(() => a.host.connections().length === 1)
  const rawId = raw.node.libp2p.peerId.toString() as PeerId
  for (let turn = 0; turn < 8; turn++)
    assert.deepEqual(await a.host.request(rawId, rpcProtocols.probe, new Uint8Array(), limits), [])
  assert.equal(answered, 8)
  assert.equal(opened, 3)
})
