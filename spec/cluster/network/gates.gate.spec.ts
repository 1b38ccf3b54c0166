import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { test } from 'node:test'
import { serverAuthUsage } from '../../../lib/cluster/trust/certificate-chain.ts'
import { makeDialerPreamble } from '../../../lib/cluster/trust/psk-handshake.ts'
import { eventually } from '../../support/eventually.ts'
import {
  makeTestAuthority,
  makeTestCluster,
  makeTestCredentials,
  makeTestKeyring,
} from '../../support/test-trust.ts'
import { makeForeignCertificate } from '../trust/foreign-pki.ts'
import { MemoryAttestations, startHost, type TestHost } from './test-host.ts'

async function pair(t: Parameters<typeof startHost>[0], pskTimeoutMs = 3_000): Promise<[TestHost, TestHost]> {
  const set = [...(await makeTestCluster({ nodes: [{ name: 'a' }, { name: 'b' }] })).values()]
  const [a, b] = await Promise.all(set.map((one) => startHost(t, one, { pskTimeoutMs })))
  return [a as TestHost, b as TestHost]
}

function dialRaw(
  t: Parameters<typeof startHost>[0],
  { endpoint }: TestHost,
): { socket: Socket; ended: () => boolean; received: () => number } {
  const socket = connect(endpoint)
  let ended = false
  let received = 0
  socket.on('data', (chunk) => {
    received += chunk.length
  })
  socket.on('error', () => {})
  socket.on('close', () => {
    ended = true
  })
  t.after(() => {
    socket.destroy()
  })
  return { socket, ended: () => ended, received: () => received }
}

test('two nodes of one cluster pass all gates and attest each other', async (t) => {
  const [a, b] = await pair(t)
  assert.equal(await a.host.connect(b.endpoint, 5_000), b.peerId)
  assert.ok(a.attestations.isAttested(b.peerId))
  await eventually(() => b.attestations.isAttested(a.peerId) && b.host.connections().length === 1)
  assert.equal(a.host.connections()[0]?.direction, 'outbound')
  assert.deepEqual(a.host.connections()[0]?.remote, b.endpoint)
  assert.equal(a.recorder.counted('starling_p2p_refused_total'), 0)
  assert.equal(b.recorder.counted('starling_p2p_refused_total'), 0)
})

test('a node with a different PSK is rejected at the PSK gate without a response', async (t) => {
  const authority = await makeTestAuthority()
  const good = await startHost(t, await makeTestCredentials('good', { authority }))
  const foreign = await startHost(
    t,
    await makeTestCredentials('foreign', { authority: { ...authority, keyring: makeTestKeyring() } }),
  )
  await assert.rejects(foreign.host.connect(good.endpoint, 5_000), { code: 'PEER_UNREACHABLE' })
  assert.equal(good.recorder.counted('starling_p2p_refused_total', { gate: 'psk', reason: 'wrong-key' }), 1)
  assert.ok(good.recorder.warned(/PSK handshake failed.*127\.0\.0\.1|PSK handshake failed.*127\./))
  assert.equal(foreign.recorder.counted('starling_p2p_refused_total', { gate: 'psk', reason: 'closed' }), 1)
  const raw = dialRaw(t, good)
  raw.socket.write(makeDialerPreamble(foreign.credentials.keyring[0], randomBytes(16)))
  await eventually(raw.ended)
  assert.equal(raw.received(), 0)
})

test('a TCP probe that sends no data is counted but not logged', async (t) => {
  const [a] = await pair(t)
  const raw = dialRaw(t, a)
  await once(raw.socket, 'connect')
  raw.socket.end()
  await eventually(
    () => a.recorder.counted('starling_p2p_refused_total', { gate: 'psk', reason: 'empty' }) === 1,
  )
  assert.ok(!a.recorder.warned(/PSK/))
})

test('a dialer may use an older key in the keyring', async (t) => {
  const authority = await makeTestAuthority()
  const [newer] = makeTestKeyring()
  const rotated = { ...authority, keyring: [newer, ...authority.keyring] as const }
  const listener = await startHost(t, await makeTestCredentials('listener', { authority: rotated }))
  const dialer = await startHost(t, await makeTestCredentials('dialer', { authority }))
  assert.equal(await dialer.host.connect(listener.endpoint, 5_000), listener.peerId)
})

test('a client that sends nothing times out and is counted', async (t) => {
  const [a] = await pair(t, 200)
  const raw = dialRaw(t, a)
  await eventually(raw.ended)
  assert.equal(raw.received(), 0)
  assert.equal(a.recorder.counted('starling_p2p_refused_total', { gate: 'psk', reason: 'silent' }), 1)
})

test('random bytes get no response', async (t) => {
  const [a, b] = await pair(t)
  for (let round = 0; round < 20; round++) {
    const raw = dialRaw(t, a)
    raw.socket.write(randomBytes(33 + round * 97))
    await eventually(raw.ended)
    assert.equal(raw.received(), 0)
  }
  assert.equal(a.recorder.counted('starling_p2p_refused_total', { gate: 'psk', reason: 'wrong-key' }), 20)
  assert.equal(await b.host.connect(a.endpoint, 5_000), a.peerId)
})

test('a client that has the PSK but never starts TLS is disconnected', async (t) => {
  const [a] = await pair(t)
  const raw = dialRaw(t, a)
  raw.socket.write(makeDialerPreamble(a.credentials.keyring[0], randomBytes(16)))
  await eventually(() => raw.received() > 0)
  raw.socket.write(randomBytes(5_000))
  await eventually(raw.ended)
  await eventually(() => a.recorder.counted('starling_p2p_refused_total', { gate: 'tls' }) === 1)
})

test('random bytes in place of a TLS handshake are rejected at the TLS gate', async (t) => {
  const [a, b] = await pair(t)
  const [psk] = a.credentials.keyring
  for (let round = 0; round < 20; round++) {
    const raw = dialRaw(t, a)
    raw.socket.write(makeDialerPreamble(psk, randomBytes(16)))
    await once(raw.socket, 'data')
    // A valid TLS handshake record header, followed by random bytes.
    raw.socket.write(Buffer.from([22, 3, 1, 0x10, 0]))
    raw.socket.write(randomBytes(20_000 + round))
    await eventually(raw.ended)
  }
  await eventually(() => a.recorder.counted('starling_p2p_refused_total', { gate: 'tls' }) === 20)
  assert.equal(await b.host.connect(a.endpoint, 5_000), a.peerId)
})

test('a peer that is not attested any more is disconnected', async (t) => {
  const set = [...(await makeTestCluster({ nodes: [{ name: 'a' }, { name: 'b' }] })).values()]
  assert.ok(set[0] && set[1])
  const a = await startHost(t, set[0], { maintenanceIntervalMs: 50 })
  const b = await startHost(t, set[1])
  await a.host.connect(b.endpoint, 5_000)
  a.attestations.revoke(b.peerId)
  await eventually(() => a.host.connections().length === 0 && b.host.connections().length === 0)
  assert.ok(a.recorder.warned(/certificate is no longer valid/))
})

test('a certificate from another CA is rejected and the peer is notified', async (t) => {
  const authority = await makeTestAuthority()
  const other = { ...(await makeTestAuthority()), keyring: authority.keyring }
  const good = await startHost(t, await makeTestCredentials('good', { authority }))
  const foreignSet = await makeTestCredentials('foreign', { authority: other })
  // Trusts the cluster, so that only its own certificate is wrong.
  const trusting = { ...foreignSet, serverCaPem: authority.serverCa.certPem }
  const foreign = await startHost(t, trusting)
  await assert.rejects(foreign.host.connect(good.endpoint, 5_000), {
    code: 'ATTESTATION_REFUSED',
    message: /: untrusted$/,
  })
  const labels = { gate: 'certificate', reason: 'untrusted' }
  await eventually(() => good.recorder.counted('starling_p2p_refused_total', labels) === 1)
  assert.ok(good.recorder.warned(/certificate.*"remote":"127\./))
  assert.ok(foreign.host.connectionFailures().some(({ peerReason }) => peerReason === 'untrusted'))
  assert.equal(good.host.connections().length, 0)
  await assert.rejects(good.host.connect(foreign.endpoint, 5_000), { code: 'ATTESTATION_REFUSED' })
})

for (const [reason, terms] of [
  ['expired', { notAfterMs: Date.now() - 3_600_000, notBeforeMs: Date.now() - 7_200_000 }],
  ['not-yet-valid', { notBeforeMs: Date.now() + 3_600_000 }],
] as const) {
  test(`a certificate that is ${reason} is rejected in both dial directions`, async (t) => {
    const authority = await makeTestAuthority()
    const good = await startHost(t, await makeTestCredentials('good', { authority }))
    const late = await startHost(t, await makeTestCredentials('late', { authority, ...terms }))
    await assert.rejects(late.host.connect(good.endpoint, 5_000), { code: 'ATTESTATION_REFUSED' })
    const labels = { gate: 'certificate', reason, direction: 'inbound' }
    await eventually(() => good.recorder.counted('starling_p2p_refused_total', labels) === 1)
    await assert.rejects(good.host.connect(late.endpoint, 5_000), { code: 'ATTESTATION_REFUSED' })
    assert.equal(good.host.connections().length, 0)
    assert.equal(good.attestations.isAttested(late.peerId), false)
  })
}

test("another node's attestation is rejected without both of its keys", async (t) => {
  const cluster = await makeTestCluster({ nodes: [{ name: 'good' }, { name: 'victim' }, { name: 'thief' }] })
  const [goodSet, victimSet, thiefSet] = [...cluster.values()]
  assert.ok(goodSet && victimSet && thiefSet)
  const good = await startHost(t, goodSet)
  for (const [stolen, reason] of [
    [thiefSet, 'certificate-key'],
    [{ ...thiefSet, serving: victimSet.serving }, 'peer-id'],
  ] as const) {
    const thief = await startHost(t, stolen, { attestations: new MemoryAttestations(thiefSet, victimSet) })
    await assert.rejects(thief.host.connect(good.endpoint, 5_000), {
      code: 'ATTESTATION_REFUSED',
      message: new RegExp(`: ${reason}$`),
    })
    const labels = { gate: 'certificate', reason, direction: 'inbound' }
    await eventually(() => good.recorder.counted('starling_p2p_refused_total', labels) === 1)
    assert.equal(good.host.connections().length, 0)
  }
})

test('a certificate that names another PeerId is refused', async (t) => {
  const cluster = await makeTestCluster({ nodes: [{ name: 'good' }, { name: 'owner' }, { name: 'mixed' }] })
  const [goodSet, ownerSet, mixedSet] = [...cluster.values()]
  assert.ok(goodSet && ownerSet && mixedSet)
  const good = await startHost(t, goodSet)
  const mixed = await startHost(t, { ...mixedSet, serving: ownerSet.serving })
  await assert.rejects(mixed.host.connect(good.endpoint, 5_000), { code: 'ATTESTATION_REFUSED' })
  const labels = { gate: 'certificate', reason: 'peer-id' }
  await eventually(() => good.recorder.counted('starling_p2p_refused_total', labels) === 1)
})

test('both sides can use external PKI certificates with any supported key type', async (t) => {
  const root = await makeForeignCertificate({ name: 'root', ca: {} })
  const authority = { ...(await makeTestAuthority()), serverCa: root }
  const usages = [serverAuthUsage]
  const hosts: TestHost[] = []
  const middle = await makeForeignCertificate({ name: 'middle', issuer: root, ca: { pathLength: 0 } })
  for (const key of ['rsa2048', 'rsaPss2048', 'p256', 'p384', 'p521', 'ed25519'] as const) {
    const leaf = await makeForeignCertificate({ name: key, key, issuer: middle, usages })
    const serving = { certPem: leaf.certPem + middle.certPem, keyPem: leaf.keyPem }
    hosts.push(await startHost(t, { ...(await makeTestCredentials(key, { authority })), serving }))
  }
  for (const [index, { host }] of hosts.entries()) {
    const next = hosts[(index + 1) % hosts.length]!
    assert.equal(await host.connect(next.endpoint, 5_000), next.peerId)
  }
})

test('a dial that reaches an unexpected PeerId fails and notifies the peer', async (t) => {
  const cluster = await makeTestCluster({ nodes: [{ name: 'a' }, { name: 'b' }, { name: 'c' }] })
  const [first, second, third] = [...cluster.values()]
  assert.ok(first && second && third)
  const a = await startHost(t, first)
  const b = await startHost(t, second)
  await assert.rejects(a.host.connectPeer(third.peerId, [b.endpoint], 5_000), { code: 'PEER_UNREACHABLE' })
  const refused = { gate: 'certificate', reason: 'unexpected', direction: 'outbound' }
  assert.equal(a.recorder.counted('starling_p2p_refused_total', refused), 1)
  await eventually(
    () => b.recorder.counted('starling_p2p_refused_total', { reason: 'refused-by-peer' }) === 1,
  )
})

test('a dial to our own address yields our own PeerId', async (t) => {
  const [a] = await pair(t)
  assert.equal(await a.host.connect(a.endpoint, 5_000), a.peerId)
  assert.equal(a.host.connections().length, 0)
})

test('a dial to a closed port fails immediately', async (t) => {
  const [a] = await pair(t)
  await assert.rejects(a.host.connect({ host: '127.0.10.9', port: 20_001 }, 5_000), {
    code: 'PEER_UNREACHABLE',
    message: /ECONNREFUSED/,
  })
})
