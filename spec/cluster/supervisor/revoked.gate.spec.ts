import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { CredentialSet, Revocation } from '../../../lib/base/core/credentials.ts'
import { createSystemRng } from '../../../lib/base/system/clock.ts'
import type { JoinAnswer } from '../../../lib/cluster/supervisor/api.ts'
import { createSupervisorClient } from '../../../lib/cluster/supervisor/client.ts'
import type { RevokedNode } from '../../../lib/cluster/supervisor/rotation-admin.ts'
import { createRemoteConnection } from '../../../lib/cluster/supervisor/server-connection.ts'
import type { NodeRow } from '../../../lib/cluster/supervisor/token-admin.ts'
import { makeNodeKeys } from '../../../lib/cluster/supervisor/trust-folder.ts'
import { issueClientCertificate } from '../../../lib/cluster/trust/certificates.ts'
import { makeIdentityPem, readIdentity } from '../../../lib/cluster/trust/identity.ts'
import { JoinRefusedError } from '../../../lib/cluster/trust/join-refusal.ts'
import { closedSince } from '../../../lib/cluster/trust/revocation-list.ts'
import { eventually } from '../../support/eventually.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { joinRequest, joinTestNode, startTestServer, type TestServer } from '../../support/test-supervisor.ts'
import { testTerms } from '../../support/test-trust.ts'

const pemOf = ({ identity }: TestServer) =>
  identity.privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()

const refused = (reason: string) => (error: unknown) => {
  assert(error instanceof JoinRefusedError, String(error))
  assert.equal(error.reason, reason)
  return true
}

describe('a revoked node', () => {
  let server: TestServer
  const cleanup = new AsyncDisposableStack()
  before(async () => {
    server = cleanup.use(await startTestServer({ config: 'supervisor-metrics: true\n' }))
  })
  after(() => cleanup.disposeAsync())
  const admin = (action: keyof typeof server.part.admin, body: object) => server.part.admin[action]?.(body)
  const revokedOf = async (name: string) =>
    ((await admin('node-list', {})) as NodeRow[]).find((row) => row.name === name)?.revokedAt

  it('is rejected on every route, during a pending watch and after its name is reassigned', async () => {
    const { client, keys, request, answer } = await joinTestNode(server, 'node-1')
    cleanup.defer(() => client.close())
    const watching = client.call('GET', `/v1/watch?seen=${answer.revision}&applied=${answer.revision}`)
    const told = assert.rejects(watching, refused('revoked'))
    await eventually(async () => ((await admin('node-list', {})) as NodeRow[])[0]?.heardAt != null)
    await admin('node-revoke', { name: 'node-1' })
    await told
    const paths = ['/v1/watch', '/metrics', '/healthz', '/readyz', '/v1/openapi.json', '/v1/nothing']
    const renewal = {
      body: {
        addresses: [],
        p2p: [],
        publicKey: request.publicKey,
        signature: request.signature,
        servingRequest: request.servingRequest,
        clientRequest: request.clientRequest,
      },
    }
    const assertRefused = async () => {
      for (const path of paths) await assert.rejects(client.call('GET', path), refused('revoked'), path)
      await assert.rejects(client.call('POST', '/v1/renew', renewal), refused('revoked'))
    }
    await assertRefused()
    const [row] = (await admin('node-list', {})) as NodeRow[]
    assert.deepEqual([row?.name, typeof row?.revokedAt], ['node-1', 'string'])
    const stranger = await server.stranger()
    cleanup.defer(() => stranger.close())
    const join1 = async (change: object) => {
      const body = await joinRequest(server.nodeToken, { password: request.password, ...change })
      return stranger.call<JoinAnswer>('POST', '/v1/join', { body })
    }
    await assert.rejects(join1({ name: 'node-1', keys }), refused('revoked'))
    await assert.rejects(join1({ name: 'node-1' }), refused('revoked'), 'under a new identity')
    assert.equal((await revokedOf('node-1')) !== null, true)
    await admin('node-forget', { name: 'node-1' })
    await assertRefused()
    await assert.rejects(join1({ name: 'node-1', keys }), refused('revoked'), 'the identity stays out')
    const heir = await joinTestNode(server, 'node-1')
    cleanup.defer(() => heir.client.close())
    await heir.client.call('GET', '/v1/watch')
    await heir.client.call('GET', '/healthz')
    await assertRefused()
  })

  it('is rejected under every identity that its name has had', async () => {
    const first = await joinTestNode(server, 'node-5')
    const stranger = await server.stranger()
    cleanup.defer(() => stranger.close())
    const keys = makeNodeKeys()
    const { password } = first.request
    const body = await joinRequest(server.nodeToken, { name: 'node-5', password, keys })
    await stranger.call('POST', '/v1/join', { body })
    await first.client.call('GET', '/healthz')
    await admin('node-revoke', { name: 'node-5' })
    await assert.rejects(first.client.call('GET', '/healthz'), refused('revoked'))
    first.client.close()
    const { revocations } = await server.state()
    const out = Object.values(revocations).filter(({ name }) => name === 'node-5')
    const identities = [first.keys, keys].map(({ identity }) => readIdentity(identity).peerId)
    assert.deepEqual(out.map(({ peerId }) => peerId).sort(), identities.sort())
    await admin('node-forget', { name: 'node-5' })
    for (const one of [first.keys, keys]) {
      const again = { body: await joinRequest(server.nodeToken, { name: 'node-6', keys: one }) }
      await assert.rejects(stranger.call('POST', '/v1/join', again), refused('revoked'))
    }
  })

  it('can be revoked again to apply additional options', async () => {
    const { client } = await joinTestNode(server, 'node-8')
    client.close()
    const first = (await admin('node-revoke', { name: 'node-8' })) as RevokedNode
    assert.equal(first.tokens?.length, 1)
    const since = await revokedOf('node-8')
    assert.deepEqual(await admin('node-revoke', { name: 'node-8' }), first)
    assert.equal(await revokedOf('node-8'), since)
    await assert.rejects(async () => admin('node-revoke', { name: 'node-0' }), {
      code: 'NOT_FOUND',
      message: 'no node "node-0" has joined',
    })
  })

  it('can be revoked after its name was released, unless the name was reassigned', async () => {
    const { client } = await joinTestNode(server, 'node-7')
    cleanup.defer(() => client.close())
    await admin('node-forget', { name: 'node-7' })
    await admin('node-revoke', { name: 'node-7' })
    await assert.rejects(client.call('GET', '/healthz'), refused('revoked'))
    assert.equal(typeof (await revokedOf('node-7')), 'string')
    await assert.rejects(joinTestNode(server, 'node-7'), refused('revoked'))
  })

  it('that was a server is excluded from replication and server lists, and cannot rejoin', async () => {
    const { path } = cleanup.use(await tempFolder('rv'))
    const tokenFile = join(path, 'token')
    await writeFile(tokenFile, server.serverToken, { mode: 0o600 })
    const config = `server: ${server.url}\ntokenFile: ${tokenFile}`
    const second = cleanup.use(await startTestServer({ name: 'server-2', config }))
    await second.part.connection.join(
      await joinRequest(server.nodeToken, {
        name: 'server-2',
        password: second.password,
        keys: makeNodeKeys(pemOf(second)),
      }),
      new AbortController().signal,
    )
    await eventually(async () => Object.hasOwn((await server.state()).nodes, 'server-2'))
    const serversTold = async () => {
      const { view } = await server.part.connection.watch({}, new AbortController().signal)
      return view?.servers.flatMap(({ name, urls }) => (urls.length === 0 ? [] : [name]))
    }
    // Joins as the node of the first server, which may read the state that is published to all nodes.
    await server.part.connection.join(
      await joinRequest(server.nodeToken, { name: 'server-1' }),
      new AbortController().signal,
    )
    assert.deepEqual(await serversTold(), ['server-1', 'server-2'])

    const { authority } = await server.state()
    const issued = testTerms({ notBeforeMs: Date.now() - 600_000 })
    const client = createSupervisorClient({
      url: server.url,
      anchors: [authority.serverCaPem],
      client: await issueClientCertificate(authority.clientCa, 'server-2', issued, { server: true }),
      identity: second.identity,
    })
    cleanup.defer(() => client.close())
    await client.call('GET', '/v1/servers/state')
    const told = (await admin('node-revoke', { name: 'server-2' })) as RevokedNode
    assert.deepEqual([told.role, told.tokens?.length], ['server', 2])
    await assert.rejects(client.call('GET', '/v1/servers/state'), refused('revoked'))
    assert.deepEqual(await serversTold(), ['server-1'])
    await eventually(() => server.log.lines.some(({ message }) => /stopped replicating/.test(message)))
    await second.part.admin['token-create']?.({ description: 'of a server that is out' })
    await server.part.admin['token-create']?.({ description: 'later' })
    const descriptions = Object.values((await server.state()).tokens).map(({ description }) => description)
    assert.equal(descriptions.includes('of a server that is out'), false)
    const again = startTestServer({ name: 'server-2', config })
    await assert.rejects(again, refused('revoked'))

    await admin('node-forget', { name: 'server-2' })
    assert.deepEqual((await server.state()).servers['server-2']?.urls, [])
    await second.part.stop()
    const back = cleanup.use(
      await startTestServer({ name: 'server-2', dataDir: second.dataDir, identityPem: pemOf(second) }),
    )
    await eventually(() =>
      back.log.lines.some(({ fields }) =>
        /is not a server of this cluster|was revoked/.test(JSON.stringify(fields)),
      ),
    )
    await admin('rotate-psk', {})
    assert.deepEqual((await back.state()).authority, authority)
    assert.deepEqual(await serversTold(), ['server-1'])
    await admin('rotation-abort', {})
  })

  it('that was a server is not trusted by nodes despite its CA-signed certificate', async () => {
    const { authority } = await server.state()
    const peerId = Object.values((await server.state()).nodes)[0]?.peerId
    assert.ok(peerId)
    const revocation = { name: 'server-1', peerId, revokedMs: Date.now() + 60_000 }
    const anchors = [authority.serverCaPem]
    const trusting = createSupervisorClient({ url: server.url, anchors })
    const knowing = createSupervisorClient({ url: server.url, anchors, revocations: [revocation] })
    cleanup.defer(() => trusting.close())
    cleanup.defer(() => knowing.close())
    const body = await joinRequest(server.nodeToken, { name: 'node-9' })
    await assert.rejects(knowing.call('POST', '/v1/join', { body }), { code: 'SERVER_UNTRUSTED' })
    assert.ok(await trusting.call<JoinAnswer>('POST', '/v1/join', { body }))
  })
  it('that was a server can be replaced by a new server with the same name', async () => {
    const { answer, keys, client } = await joinTestNode(server, 'node-10')
    client.close()
    const join1 = { server: server.url, token: undefined, tokenFile: undefined }
    let revocations: Revocation[] = []
    const connection = createRemoteConnection({
      join: join1,
      urls: () => [],
      credentials: () =>
        ({
          client: { certPem: answer.clientCertificate, keyPem: keys.clientKey },
          serverCaPem: answer.view.serverCaPem,
          revocations,
        }) as unknown as CredentialSet,
      rng: createSystemRng(),
      log: server.log,
    })
    cleanup.defer(() => connection.close())
    const watch = () => connection.watch({}, new AbortController().signal)
    const { peerId } = readIdentity(makeIdentityPem())
    revocations = [{ name: 'server-1', peerId, revokedMs: closedSince(Date.now()) }]
    await assert.rejects(watch(), { code: 'SERVER_UNTRUSTED' })
    revocations = [{ name: 'server-1', peerId, revokedMs: Date.now() - 3_600_000 }]
    assert.ok(await watch())
  })
})
