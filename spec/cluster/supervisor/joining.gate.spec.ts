import assert from 'node:assert/strict'
import { randomBytes, X509Certificate } from 'node:crypto'
import { readdir, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import type { JoinAnswer, JoinRequest } from '../../../lib/cluster/supervisor/api.ts'
import { proveKeys } from '../../../lib/cluster/supervisor/key-request.ts'
import { makeNodeKeys } from '../../../lib/cluster/supervisor/trust-folder.ts'
import { trustedRootsFor } from '../../../lib/cluster/supervisor/trusted-roots.ts'
import { peerIdsNamedBy } from '../../../lib/cluster/trust/attestation.ts'
import { makeCertificateKey } from '../../../lib/cluster/trust/certificate-key.ts'
import { JoinRefusedError } from '../../../lib/cluster/trust/join-refusal.ts'
import { parseJoinToken } from '../../../lib/cluster/trust/join-token.ts'
import { makeSigningRequest } from '../../../lib/cluster/trust/signing-request.ts'
import { eventually } from '../../support/eventually.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { joinRequest, joinTestNode, startTestServer, type TestServer } from '../../support/test-supervisor.ts'

describe('joining', () => {
  let server: TestServer
  before(async () => {
    server = await startTestServer()
  })
  after(() => server[Symbol.asyncDispose]())

  async function join1(request: object): Promise<JoinAnswer> {
    const client = await server.stranger()
    try {
      return await client.call<JoinAnswer>('POST', '/v1/join', { body: request })
    } finally {
      client.close()
      // Resets the rate limit, because the other tests in this file use the same address.
      server.clock.move(61_000)
    }
  }
  const refused = (reason: string) => (error: unknown) => {
    assert(error instanceof JoinRefusedError, String(error))
    assert.equal(error.reason, reason)
    return true
  }
  const audits = (reason: string) =>
    server.log.lines.filter(({ fields }) => (fields as { reason?: string }).reason === reason).length

  it("issues certificates for the node's keys with only its own names", async () => {
    const { answer, request } = await joinTestNode(server, 'node-a')
    const leaf = new X509Certificate(answer.servingCertificate)
    assert.equal(leaf.checkHost('node-a'), 'node-a')
    assert.ok(leaf.checkIP('127.0.0.1'))
    assert.equal(leaf.checkHost('server-1'), undefined)
    assert.equal(peerIdsNamedBy(leaf).length, 1)
    assert.equal(answer.view.embeddedRegistry, false)
    assert.equal(answer.view.keyring.length, 1)
    assert.deepEqual(
      answer.view.servers.map(({ urls }) => urls),
      [[server.url]],
    )
    const log = JSON.stringify(server.log.lines)
    for (const secret of [request.token, request.password, answer.view.keyring[0] ?? '']) {
      assert.equal(log.includes(secret), false)
    }
    const text = JSON.stringify(await server.state())
    assert.equal(text.includes(request.password) || text.includes(request.token), false)
  })

  it('rejects a wrong, expired or deleted token', async () => {
    const wrong = parseJoinToken(server.nodeToken)
    const other = `${wrong.id}.${'0'.repeat(40)}`
    await assert.rejects(join1(await joinRequest(other, { name: 'x1' })), refused('token-wrong'))
    await assert.rejects(join1(await joinRequest(`zzzzzzzz.${'0'.repeat(40)}`)), refused('token-wrong'))
    const make = async (ttlMs: number) =>
      (await server.part.admin['token-create']?.({ usage: 'node', ttlMs })) as { id: string; token: string }
    const short = await make(60_000)
    await join1(await joinRequest(short.token, { name: 'in-time' }))
    await assert.rejects(join1(await joinRequest(short.token, { name: 'late' })), refused('token-expired'))
    const deleted = await make(3_600_000)
    await server.part.admin['token-delete']?.({ id: deleted.id })
    await assert.rejects(join1(await joinRequest(deleted.token, { name: 'x2' })), refused('token-wrong'))
    assert.ok(audits('token-wrong') >= 3 && audits('token-expired') === 1)
  })

  it('reserves a name for its first machine until it is released', async () => {
    const { request } = await joinTestNode(server, 'node-b')
    const thief = await joinRequest(server.nodeToken, { name: 'node-b' })
    await assert.rejects(join1(thief), refused('name-taken'))
    const replayed = { ...request, password: thief.password }
    await assert.rejects(join1(replayed), refused('name-taken'))
    await join1(request)
    await server.part.admin['node-forget']?.({ name: 'node-b' })
    await join1(thief)
    await assert.rejects(join1(request), refused('name-taken'))
  })

  it('reassigns the name of an inactive agent, but not of a live node, a revoked node or a server', async () => {
    const day = 86_400_000
    await using own = await startTestServer()
    const nodes = await Promise.all(['lives', 'gone', 'revoked'].map((name) => joinTestNode(own, name)))
    const [lives, gone] = nodes
    assert.ok(lives && gone)
    await own.part.admin['node-revoke']?.({ name: 'revoked' })
    const stranger = await own.stranger()
    const take = async (name: string) => {
      const body = await joinRequest(own.nodeToken, { name })
      return stranger.call<JoinAnswer>('POST', '/v1/join', { body })
    }
    await assert.rejects(take('gone'), refused('name-taken'))
    own.clock.move(day - 60_000)
    await assert.rejects(take('gone'), refused('name-taken'))
    await lives.client.call('GET', '/v1/watch')
    own.clock.move(70_000)
    await take('gone')
    await assert.rejects(take('lives'), refused('name-taken'))
    await assert.rejects(take('revoked'), refused('revoked'))
    await assert.rejects(take('server-1'), refused('name-taken'))
    // The previous owner returns, and learns why it receives no updates.
    await assert.rejects(gone.client.call('GET', '/v1/watch'), refused('name-taken'))
    await assert.rejects(take('gone'), refused('name-taken'))
    for (const { client } of [...nodes, { client: stranger }]) client.close()
  })

  it("never certifies a server's name or address for another node", async () => {
    await using named = await startTestServer({ names: ['Mirror.Starling.test'] })
    await using folder = await tempFolder('jn')
    const tokenFile = join(folder.path, 'token')
    await writeFile(tokenFile, named.serverToken, { mode: 0o600 })
    const config = `server: ${named.url}\ntokenFile: ${tokenFile}`
    await using second = await startTestServer({
      name: 'server-2',
      names: ['second.test', 'fd00::5'],
      config,
    })
    await eventually(async () => (await named.state()).servers['server-2']?.names !== undefined)
    const client = await named.stranger()
    const ask = async (name: string, addresses: readonly string[] = []) => {
      const body = await joinRequest(named.nodeToken, { name, addresses })
      return client.call<JoinAnswer>('POST', '/v1/join', { body })
    }
    const taken = ['mirror.starling.test', 'MIRROR.starling.test', 'SECOND.test', second.address]
    for (const name of [...taken, 'server-1', 'Server-2']) {
      await assert.rejects(ask(name), refused('name-taken'), name)
      named.clock.move(61_000)
    }
    const asked = [second.address, 'fd00:0:0::5', '192.0.2.8']
    const { servingCertificate } = await ask('node-1', asked)
    const leaf = new X509Certificate(servingCertificate)
    assert.deepEqual(
      asked.map((address) => leaf.checkIP(address)),
      [undefined, undefined, '192.0.2.8'],
    )
    await assert.rejects(ask('Node-1'), refused('name-taken'))
    client.close()
  })

  it('rejects disallowed names, weak keys, malformed requests and proofs from other identities', async () => {
    const keys = makeNodeKeys()
    const proof = await proveKeys(keys, 'node-c')
    const resign = async (servingRequest: string): Promise<Partial<JoinRequest>> => {
      const { proveRequests } = await import('../../../lib/cluster/trust/key-proof.ts')
      const { readIdentity } = await import('../../../lib/cluster/trust/identity.ts')
      const { privateKey } = readIdentity(keys.identity)
      const requests = { nodeName: 'node-c', servingRequest, clientRequest: proof.clientRequest }
      return { ...proof, servingRequest, signature: proveRequests(requests, privateKey) }
    }
    const attempt = async (change: Partial<JoinRequest>) =>
      join1(await joinRequest(server.nodeToken, { name: 'node-c', keys, ...change }))
    const serving = await makeSigningRequest(makeCertificateKey(), 'node-c', ['dns:server-1'])
    await assert.rejects(attempt(await resign(serving)), refused('request-names'))
    await assert.rejects(attempt(await resign('garbage')), refused('request-malformed'))
    await assert.rejects(attempt({ signature: randomBytes(64).toString('base64') }), refused('identity'))
    await assert.rejects(attempt({ publicKey: randomBytes(31).toString('base64') }), refused('identity'))
    await assert.rejects(
      attempt({ ...(await proveKeys(keys, 'node-d')), name: 'node-c' }),
      refused('identity'),
    )
    for (const address of ['0.0.0.0', '0:0::0', '::ffff:224.0.0.1'])
      await assert.rejects(attempt({ addresses: [address] }), refused('malformed'), address)
    await assert.rejects(attempt({ addresses: ['node-9'] }), refused('malformed'))
    await assert.rejects(attempt({ p2p: ['224.0.0.1:5001'] }), refused('malformed'))
    assert.equal(Object.hasOwn((await server.state()).nodes, 'node-c'), false)
  })

  it('rate-limits repeated failures before verifying secrets', async () => {
    const client = await server.stranger()
    const bad = await joinRequest(`zzzzzzzz.${'0'.repeat(40)}`)
    const reasons: string[] = []
    for (let index = 0; index < 12; index += 1) {
      await client.call('POST', '/v1/join', { body: bad }).catch((error) => reasons.push(error.reason))
    }
    client.close()
    assert.deepEqual(reasons.slice(0, 10), Array(10).fill('token-wrong'))
    assert.deepEqual(reasons.slice(10), ['rate', 'rate'])
    server.clock.move(61_000)
  })

  it('sends the token only to a server that matches its CA hash', async () => {
    const at = { log: recordingLog(), signal: new AbortController().signal }
    const anchors = await trustedRootsFor(server.url, parseJoinToken(server.nodeToken), at)
    assert.equal(anchors.length, 1)
    await using foreign = await startTestServer({ name: 'server-9' })
    const untrusted = (error: unknown) => error instanceof StarlingError && error.code === 'SERVER_UNTRUSTED'
    await assert.rejects(trustedRootsFor(foreign.url, parseJoinToken(server.nodeToken), at), untrusted)
    assert.equal(at.log.lines.length, 0)
    const bare = parseJoinToken(server.nodeToken.split('::node:')[1] ?? '')
    await trustedRootsFor(server.url, bare, at)
    assert.match(at.log.lines[0]?.message ?? '', /HAS NO CA HASH/)
    assert.equal(foreign.metrics.total('starling_supervisor_requests_total', '"join"'), 0)
  })

  it('renews only with a valid certificate and the same identity', async () => {
    await using own = await startTestServer()
    const { client, keys } = await joinTestNode(own, 'node-e')
    const reach = { addresses: ['192.0.2.7'], p2p: ['192.0.2.7:5001'] }
    const body = { ...(await proveKeys(keys, 'node-e')), ...reach }
    const answer = await client.call<JoinAnswer>('POST', '/v1/renew', { body })
    assert.ok(new X509Certificate(answer.servingCertificate).checkIP('192.0.2.7'))
    assert.deepEqual((await own.state()).nodes['node-e']?.p2p, ['192.0.2.7:5001'])
    const other = { ...(await proveKeys(makeNodeKeys(), 'node-e')), ...reach }
    await assert.rejects(client.call('POST', '/v1/renew', { body: other }), refused('identity'))
    await own.part.admin['node-forget']?.({ name: 'node-e' })
    await assert.rejects(client.call('POST', '/v1/renew', { body }), refused('unknown-node'))
    await assert.rejects(client.call('GET', '/v1/watch'), refused('unknown-node'))
    client.close()
  })

  it('creates files that only their owner can access', async () => {
    const folder = join(server.dataDir, 'server')
    assert.equal((await stat(folder)).mode & 0o777, 0o700)
    for (const file of await readdir(folder)) {
      assert.equal((await stat(join(folder, file))).mode & 0o777, 0o600, file)
    }
  })
})
