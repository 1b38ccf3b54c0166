import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { type TestContext, test } from 'node:test'
import { createSecureContext } from 'node:tls'
import type { ConnectionEncrypter, MessageStream, Stream } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { tcp } from '@libp2p/tcp'
import { tls } from '@libp2p/tls'
import { multiaddrConnectionPair } from '@libp2p/utils'
import { yamux } from '@libp2p/yamux'
import { createLibp2p } from 'libp2p'
import type { CredentialSet } from '../../../lib/base/core/credentials.ts'
import {
  ChannelCertificates,
  makeChannelCertificate,
} from '../../../lib/cluster/network/channel-certificate.ts'
import { toLibp2pKey } from '../../../lib/cluster/network/identity-key.ts'
import { channelContext, handshakeTimeoutMs, passTlsGate } from '../../../lib/cluster/network/tls-gate.ts'
import { eventually } from '../../support/eventually.ts'
import { makeTestAuthority, makeTestCredentials } from '../../support/test-trust.ts'
import { startRawPeer } from './raw-peer.ts'
import { startHost } from './test-host.ts'

const authority = await makeTestAuthority()
const echo = '/test/echo'

/** Wraps the TLS gate as a replacement for libp2p's `tls()`. */
async function gateAsEncrypter(credentials: CredentialSet): Promise<ConnectionEncrypter> {
  const context = await channelContext(credentials)
  const secure = (role: 'dialer' | 'listener') => async (connection: MessageStream) => {
    const { socket, stream } = await passTlsGate(connection, role, context, AbortSignal.timeout(5_000))
    const peerId = await new ChannelCertificates().peerIdOf(socket.getPeerX509Certificate()!)
    return { connection: stream, remotePeer: peerIdFromString(peerId!) }
  }
  return { protocol: '/tls/1.0.0', secureInbound: secure('listener'), secureOutbound: secure('dialer') }
}

async function startLibp2p(t: TestContext, name: string, encrypter?: typeof gateAsEncrypter) {
  const credentials = await makeTestCredentials(name, { authority })
  const own = await encrypter?.(credentials)
  const node = await createLibp2p({
    privateKey: toLibp2pKey(credentials.identityPrivateKey),
    addresses: { listen: ['/ip4/127.0.10.3/tcp/0'] },
    transports: [tcp()],
    connectionEncrypters: [own === undefined ? tls() : () => own],
    streamMuxers: [yamux()],
  })
  t.after(() => node.stop())
  await node.handle(echo, (stream: Stream) => {
    stream.addEventListener('message', ({ data }) => void stream.send(data))
  })
  return node
}

test('the TLS gate interoperates with stock libp2p TLS in both dial directions', async (t) => {
  const stock = await startLibp2p(t, 'stock')
  const ours = await startLibp2p(t, 'ours', gateAsEncrypter)
  for (const [from, to] of [
    [stock, ours],
    [ours, stock],
  ] as const) {
    const connection = await from.dial(to.getMultiaddrs()[0]!)
    assert.equal(connection.remotePeer.toString(), to.peerId.toString())
    assert.equal(to.getConnections()[0]?.remotePeer.toString(), from.peerId.toString())
    const stream = await connection.newStream(echo)
    let heard = 0
    stream.addEventListener('message', ({ data }) => {
      heard += data.byteLength
    })
    stream.send(Buffer.alloc(50_000))
    await eventually(() => heard === 50_000)
    await connection.close()
    await eventually(() => to.getConnections().length === 0)
  }
})

test('the TLS gate works on libp2p connections without a native socket', async () => {
  const [context, signal] = [
    await channelContext(await makeTestCredentials('a', { authority })),
    AbortSignal.timeout(5_000),
  ]
  const [outbound, inbound] = multiaddrConnectionPair()
  const [dialer, listener] = await Promise.all([
    passTlsGate(outbound, 'dialer', context, signal),
    passTlsGate(inbound, 'listener', context, signal),
  ])
  let heard = 0
  listener.stream.addEventListener('message', ({ data }) => {
    heard += data.byteLength
  })
  dialer.stream.send(Buffer.alloc(50_000))
  await eventually(() => heard === 50_000)
})

test('a stalled handshake counts as silent even if the peer times out first', async (t) => {
  const context = await channelContext(await makeTestCredentials('a', { authority }))
  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  for (const [stalledMs, isSilent] of [
    [10, false],
    [handshakeTimeoutMs - 10, true],
  ] as const) {
    const [outbound, inbound] = multiaddrConnectionPair()
    const passed = passTlsGate(inbound, 'listener', context, AbortSignal.timeout(5_000))
    nowMs += stalledMs
    outbound.abort(new Error('timeout'))
    const { reason } = await passed.then(assert.fail as () => never, (error) => error)
    assert.equal(reason === 'silent', isSilent, reason)
  }
})

test('a certificate without a PeerId is rejected in both dial directions', async (t) => {
  const showInTls = async ({ serving }: CredentialSet) =>
    createSecureContext({ cert: serving.certPem, key: serving.keyPem, ca: [], minVersion: 'TLSv1.3' })
  const host = await startHost(t, await makeTestCredentials('new', { authority }))
  const peer = await startRawPeer(t, authority, { showInTls })
  await assert.rejects(peer.connect(host), { peerReason: 'peer-id' })
  await assert.rejects(host.host.connect(peer.endpoint, 5_000), { code: 'ATTESTATION_REFUSED' })
})

test('a PeerId mismatch between TLS certificate and attestation is rejected in both dial directions', async (t) => {
  const host = await startHost(t, await makeTestCredentials('good', { authority }))
  const other = await makeTestCredentials('other', { authority })
  const liar = await startRawPeer(t, authority, {
    showInTls: ({ serving }) => channelContext({ ...other, serving }),
  })
  await assert.rejects(liar.connect(host), { peerReason: 'peer-id' })
  await assert.rejects(host.host.connect(liar.endpoint, 5_000), {
    code: 'ATTESTATION_REFUSED',
    message: new RegExp(`${liar.peerId}.*${other.peerId}`),
  })
  for (const direction of ['inbound', 'outbound']) {
    const labels = { gate: 'certificate', reason: 'peer-id', direction }
    await eventually(() => host.recorder.counted('starling_p2p_refused_total', labels) === 1)
  }
  assert.equal(host.host.connections().length, 0)
})

test('a TLS certificate with an invalid signature yields no PeerId', async () => {
  const credentials = await makeTestCredentials('a', { authority })
  const { raw } = new X509Certificate(await makeChannelCertificate(credentials))
  const certificates = new ChannelCertificates()
  assert.equal(await certificates.peerIdOf(new X509Certificate(raw)), credentials.peerId)
  const forged = Buffer.from(raw)
  forged[forged.length - 1]! ^= 1
  await assert.rejects(certificates.peerIdOf(new X509Certificate(forged)), /signature/)
})
