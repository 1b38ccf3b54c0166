import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { type TestContext, test } from 'node:test'
import type { CredentialSet } from '../../../lib/base/core/credentials.ts'
import { maxDatagramBodySizeBytes } from '../../../lib/base/core/messaging.ts'
import type { Endpoint } from '../../../lib/base/core/peer.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import {
  createUdpTransport,
  type UdpTransport,
  type UdpTransportOptions,
} from '../../../lib/cluster/network/udp-transport.ts'
import { DatagramCipher } from '../../../lib/cluster/trust/datagram-cipher.ts'
import { headerSizeBytes } from '../../../lib/cluster/trust/datagram-format.ts'
import { eventually } from '../../support/eventually.ts'
import {
  makeTestAuthority,
  makeTestCluster,
  makeTestCredentials,
  makeTestKeyring,
} from '../../support/test-trust.ts'
import { constantCredentials, MemoryAttestations, Recorder, systemClock } from './test-host.ts'

interface TestTransport {
  readonly transport: UdpTransport
  readonly recorder: Recorder
  readonly attestations: MemoryAttestations
  readonly credentials: CredentialSet
  readonly endpoint: Endpoint
  readonly heard: { from: PeerId; text: string; replyTo: Endpoint }[]
}

const authority = await makeTestAuthority()

async function startTransport(
  t: TestContext,
  credentials: CredentialSet,
  options: Partial<Pick<UdpTransportOptions, 'listen' | 'enabled' | 'receiveGate' | 'readsPaired'>> = {},
): Promise<TestTransport> {
  const recorder = new Recorder()
  const attestations = new MemoryAttestations(credentials)
  const transport = createUdpTransport({
    listen: [{ host: '127.0.10.1', port: 0 }],
    ...options,
    credentials: constantCredentials(credentials),
    attestations,
    clock: systemClock,
    logger: recorder,
    metrics: recorder,
  })
  const heard: TestTransport['heard'] = []
  transport.onDatagram((from, body, replyTo) =>
    heard.push({ from, text: Buffer.from(body).toString(), replyTo }),
  )
  t.after(() => transport.stop())
  await transport.start()
  const endpoint = transport.listening()[0] ?? { host: '127.0.10.1', port: 9 }
  return { transport, recorder, attestations, credentials, endpoint, heard }
}

async function pair(
  t: TestContext,
  listen: readonly Endpoint[] = [{ host: '127.0.10.2', port: 0 }],
): Promise<[TestTransport, TestTransport]> {
  const set = [...(await makeTestCluster({ nodes: [{ name: 'a' }, { name: 'b' }], authority })).values()]
  assert.ok(set[0] && set[1])
  const a = await startTransport(t, set[0])
  const b = await startTransport(t, set[1], { listen })
  a.attestations.admit(b.attestations.own().bytes)
  b.attestations.admit(a.attestations.own().bytes)
  return [a, b]
}

function sendRaw(t: TestContext, to: Endpoint): (bytes: Uint8Array) => Promise<void> {
  const socket = createSocket('udp4')
  t.after(() => {
    socket.close()
  })
  return (bytes) => new Promise((resolve) => socket.send(bytes, to.port, to.host, () => resolve()))
}

function sealerOf(set: CredentialSet, keyring = set.keyring): DatagramCipher {
  return new DatagramCipher({
    publicKey: set.identityPublicKey,
    privateKey: set.identityPrivateKey,
    keyring: () => keyring,
    bootSalt: randomBytes(16),
  })
}

const refused = (to: TestTransport, reason: string) =>
  to.recorder.counted('starling_datagrams_refused_total', { reason })

test('attested nodes exchange datagrams and reply to the source address', async (t) => {
  const [a, b] = await pair(t)
  b.transport.onDatagram((_from, body, replyTo) =>
    b.transport.send(replyTo, Buffer.concat([body, Buffer.from('!')])),
  )
  await eventually(() => {
    a.transport.send(b.endpoint, Buffer.from('hello'))
    return a.heard.length > 0
  })
  assert.deepEqual(a.heard[0], { from: b.credentials.peerId, text: 'hello!', replyTo: b.endpoint })
  assert.equal(refused(a, 'unattested') + refused(b, 'unattested'), 0)
})

test('a datagram is paired only if its recipient is named and reads that format', async (t) => {
  const [first, b] = await pair(t)
  const a = await startTransport(t, first.credentials, { readsPaired: (id) => id === b.credentials.peerId })
  const formats: (number | undefined)[] = []
  const tap = createSocket('udp4').on('message', (bytes) => {
    formats.push(bytes[0])
    tap.send(bytes, b.endpoint.port, b.endpoint.host)
  })
  t.after(() => void tap.close())
  await new Promise<void>((resolve) => tap.bind(0, '127.0.10.3', resolve))
  const to = { host: '127.0.10.3', port: tap.address().port }
  a.transport.send(to, Buffer.from('paired'), b.credentials.peerId)
  a.transport.send(to, Buffer.from('unnamed'))
  first.transport.send(to, Buffer.from('older'), b.credentials.peerId)
  await eventually(() => b.heard.length === 3)
  assert.deepEqual(formats, [2, 1, 1])
})

test('a reply uses the socket that received the request', async (t) => {
  const listen = ['127.0.10.2', '127.0.10.3', '127.0.10.4'].map((host) => ({ host, port: 0 }))
  const [a, b] = await pair(t, listen)
  b.transport.onDatagram((_from, body, replyTo) => b.transport.send({ ...replyTo }, body))
  for (const endpoint of b.transport.listening()) {
    a.transport.send(endpoint, Buffer.from(endpoint.host))
    await eventually(() =>
      a.heard.some(({ text, replyTo }) => text === endpoint.host && replyTo.host === endpoint.host),
    )
  }
})

test('a datagram at the size limit arrives and a larger one is dropped and counted', async (t) => {
  const [a, b] = await pair(t)
  const text = 'x'.repeat(maxDatagramBodySizeBytes)
  a.transport.send(b.endpoint, Buffer.from(text))
  await eventually(() => b.heard.some((message) => message.text === text))
  a.transport.send(b.endpoint, new Uint8Array(1_200))
  assert.equal(a.recorder.counted('starling_datagrams_dropped_total', { reason: 'frame-too-large' }), 1)
})

test('a sender with the PSK but no certificate is rejected, and logged once if it persists', async (t) => {
  const [, b] = await pair(t)
  const stranger = await makeTestCredentials('stranger', { authority })
  const send = sendRaw(t, b.endpoint)
  const datagramCipher = sealerOf(stranger)
  await send(datagramCipher.encrypt(Buffer.from('let me in')))
  await eventually(() => refused(b, 'unattested') === 1)
  assert.ok(b.recorder.lines.every(({ level }) => level !== 'warn'))
  for (let count = 1; count < 10; count++) await send(datagramCipher.encrypt(Buffer.from('let me in')))
  await eventually(() => refused(b, 'unattested') === 10)
  assert.equal(b.heard.length, 0)
  const lines = b.recorder.lines.filter(({ level }) => level === 'warn')
  assert.equal(lines.length, 1)
  assert.match(JSON.stringify(lines[0]), /unattested.*127\.0\.0\.1:\d+/)
})

test('wrong-key, replayed, truncated, oversized and random datagrams are counted by reason', async (t) => {
  const [a, b] = await pair(t)
  const send = sendRaw(t, b.endpoint)
  const isRefused = (reason: string, bytes: Uint8Array) =>
    eventually(async () => {
      await send(bytes)
      return refused(b, reason) > 0
    })
  await isRefused('unknown-key', sealerOf(a.credentials, makeTestKeyring()).encrypt(Buffer.from('x')))
  const sealed = sealerOf(a.credentials).encrypt(Buffer.from('once'))
  await isRefused('replayed', sealed)
  assert.equal(b.heard.filter(({ text }) => text === 'once').length, 1)
  const otherCounter = Buffer.from(sealed)
  otherCounter.writeUInt8(7, headerSizeBytes - 2)
  await isRefused('unsealed', otherCounter)
  await isRefused('truncated', sealed.subarray(0, 40))
  await isRefused('oversized', randomBytes(5_000))
  await isRefused('version', Buffer.concat([Buffer.of(99), randomBytes(300)]))
})

test('a flood of invalid datagrams is rate-limited without affecting known peers', async (t) => {
  const set = [...(await makeTestCluster({ nodes: [{ name: 'a' }, { name: 'b' }], authority })).values()]
  assert.ok(set[0] && set[1])
  const a = await startTransport(t, set[0])
  const b = await startTransport(t, set[1], { receiveGate: { refusalsPerSecond: 50 } })
  b.attestations.admit(a.attestations.own().bytes)
  await eventually(() => {
    a.transport.send(b.endpoint, Buffer.from('known'))
    return b.heard.length > 0
  })
  const send = sendRaw(t, b.endpoint)
  for (let count = 0; count < 2_000; count++) await send(randomBytes(200))
  await eventually(() => refused(b, 'rate') > 1_000)
  a.transport.send(b.endpoint, Buffer.from('still here'))
  await eventually(() => b.heard.some(({ text }) => text === 'still here'))
})

test('send does not throw for an unreachable address, the wrong IP family or a stopped transport', async (t) => {
  const [a] = await pair(t)
  a.transport.send({ host: '127.0.10.99', port: 1 }, Buffer.from('x'))
  a.transport.send({ host: '::1', port: 1 }, Buffer.from('x'))
  a.transport.send({ host: 'not-an-address', port: 1 }, Buffer.from('x'))
  a.transport.send({ host: '127.0.10.1', port: 70_000 }, Buffer.from('x'))
  await a.transport.stop()
  a.transport.send({ host: '127.0.10.2', port: 1 }, Buffer.from('x'))
  assert.equal(a.transport.available(), false)
  assert.equal(a.recorder.counted('starling_datagrams_dropped_total', { reason: 'no-socket' }), 3)
})

test('a listener that throws drops the datagram without crashing the node', async (t) => {
  const [a, b] = await pair(t)
  b.transport.onDatagram(() => {
    throw new Error('broken listener')
  })
  a.transport.send(b.endpoint, Buffer.from('x'))
  await eventually(() => b.recorder.warned(/broken listener/))
})

test('a UDP port conflict reports the port', async (t) => {
  const [a, b] = await pair(t)
  await assert.rejects(
    startTransport(t, b.credentials, { listen: [{ host: '127.0.10.8', port: 0 }, a.endpoint] }),
    {
      code: 'PORT_IN_USE',
      message: new RegExp(`UDP .*:${a.endpoint.port}`),
    },
  )
})

test('a disabled UDP transport binds no socket and reports itself unavailable', async (t) => {
  const off = await startTransport(t, await makeTestCredentials('off', { authority }), { enabled: false })
  assert.equal(off.transport.available(), false)
  assert.deepEqual(off.transport.listening(), [])
  off.transport.send(off.endpoint, Buffer.from('x'))
})

test('[::] also sends and receives over IPv4', async (t) => {
  const set = [...(await makeTestCluster({ nodes: [{ name: 'a' }, { name: 'b' }], authority })).values()]
  assert.ok(set[0] && set[1])
  const a = await startTransport(t, set[0], { listen: [{ host: '::', port: 0 }] })
  const b = await startTransport(t, set[1], { listen: [{ host: '::', port: 0 }] })
  b.attestations.admit(a.attestations.own().bytes)
  const port = b.transport.listening()[0]!.port
  for (const host of ['127.0.10.5', '::1']) {
    await eventually(() => {
      a.transport.send({ host, port }, Buffer.from(host))
      return b.heard.some(({ text }) => text === host)
    })
  }
})

test('IPv6 works alongside IPv4', async (t) => {
  const listen = [
    { host: '127.0.10.5', port: 0 },
    { host: '::1', port: 0 },
  ]
  const set = [...(await makeTestCluster({ nodes: [{ name: 'a' }, { name: 'b' }], authority })).values()]
  assert.ok(set[0] && set[1])
  const a = await startTransport(t, set[0], { listen })
  const b = await startTransport(t, set[1], { listen })
  b.attestations.admit(a.attestations.own().bytes)
  for (const to of b.transport.listening()) {
    await eventually(() => {
      a.transport.send(to, Buffer.from(to.host))
      return b.heard.some(({ text }) => text === to.host)
    })
  }
})
