import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Agent } from 'node:https'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { CredentialSet, KeyPair } from '../../../lib/base/core/credentials.ts'
import type { Endpoint } from '../../../lib/base/core/peer.ts'
import { createValue, type Value } from '../../../lib/base/core/value.ts'
import { issueServingCertificate } from '../../../lib/cluster/trust/certificates.ts'
import { createOpsServer, type OpsServer } from '../../../lib/node/ops/server.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import {
  makeTestAuthority,
  makeTestCredentials,
  type TestAuthority,
  testTerms,
} from '../../support/test-trust.ts'
import { fakeNodeView } from './fake-node-view.ts'
import { ask } from './http.ts'
import { recordingLog } from './recording-log.ts'

const host = '127.0.12.1'
let folder: TempFolder
let authority: TestAuthority
let credentials: CredentialSet
let server: OpsServer
let endpoint: Endpoint
const log = recordingLog()
let value: Value<CredentialSet>

before(async () => {
  folder = await tempFolder('ops-tls')
  authority = await makeTestAuthority()
  credentials = await makeTestCredentials('node-1', { authority })
  value = createValue(credentials)
  server = createOpsServer({
    view: fakeNodeView(),
    socket: join(folder.path, 'ops.sock'),
    listen: { host, port: 0 },
    credentials: value,
    log,
  })
  await server.start()
  const address = server.address()
  assert(address !== undefined)
  endpoint = address
})

after(async () => {
  await server.stop()
  await folder[Symbol.asyncDispose]()
})

const get = (
  client: KeyPair | undefined,
  ca = credentials.serverCaPem,
  agent: Agent | false = false,
  path = '/api/v1/status',
) =>
  ask({
    ...endpoint,
    agent,
    path,
    ca,
    ...(client === undefined ? {} : { cert: client.certPem, key: client.keyPem }),
    servername: 'node-1',
  })

describe('the ops API over TCP', () => {
  it('serves a client with a certificate from the client CA', async () => {
    const answer = await get(credentials.client)
    assert.equal(answer.status, 200)
    assert(answer.body.includes('node-1'))
    assert.match((await get(credentials.client, undefined, false, '/')).body, /<title>Starling/)
  })

  it('rejects and logs a client without a certificate', async () => {
    await assert.rejects(get(undefined))
    assert(log.lines.some((line) => line.includes('rejected an unauthenticated ops API client')))
  })

  it('rejects a certificate from another CA', async () => {
    const foreign = await makeTestCredentials('node-1')
    await assert.rejects(get(foreign.client))
  })

  it('rejects an expired certificate', async () => {
    const expired = await makeTestCredentials('node-1', { authority, notAfterMs: Date.now() - 60_000 })
    await assert.rejects(get(expired.client))
  })

  it('rejects a server certificate from the client CA', async () => {
    const subject = { nodeName: 'node-1', addresses: [], peerId: credentials.peerId }
    const wrong = await issueServingCertificate(authority.clientCa, subject, testTerms())
    const answer = await get(wrong).catch(() => undefined)
    assert(answer === undefined || answer.status === 403, JSON.stringify(answer))
  })

  it('rejects a revoked node, even on an existing connection', async () => {
    const node = await makeTestCredentials('node-2', { authority })
    const agent = new Agent({ keepAlive: true, maxSockets: 1 })
    const kept = () => get(node.client, undefined, agent)
    assert.equal((await kept()).status, 200)
    const { peerId } = node
    value.set({ ...credentials, revocations: [{ name: 'node-2', peerId, revokedMs: Date.now() }] })
    for (const answer of [await kept(), await get(node.client)]) {
      assert.equal(answer.status, 403)
      assert.match(answer.body, /the node node-2 was revoked/)
    }
    assert.equal((await get(credentials.client)).status, 200)
    agent.destroy()
  })

  it('applies new credentials without a restart, including to existing connections', async () => {
    const agent = new Agent({ keepAlive: true, maxSockets: 1 })
    assert.equal((await get(credentials.client, undefined, agent)).status, 200)
    const next = await makeTestCredentials('node-1')
    value.set(next)
    const refused = await get(credentials.client, undefined, agent)
    assert.deepEqual([refused.status, refused.body.includes('client CA')], [403, true])
    await assert.rejects(get(credentials.client, next.serverCaPem))
    assert.equal((await get(next.client, next.serverCaPem)).status, 200)
    agent.destroy()
  })

  it('reports a port conflict and removes its Unix socket', async () => {
    const other = createServer().listen({ host, port: 0 })
    await once(other, 'listening')
    const { port } = other.address() as { port: number }
    const socket = join(folder.path, 'second.sock')
    const second = createOpsServer({
      view: fakeNodeView(),
      socket,
      listen: { host, port },
      credentials: { current: () => credentials, subscribe: () => () => {} },
      log,
    })
    await assert.rejects(second.start(), {
      code: 'PORT_IN_USE',
      message: `ops.listen ${host}:${port} is already in use`,
    })
    await assert.rejects(ask({ socketPath: socket, path: '/healthz' }), { code: 'ENOENT' })
    other.close()
  })
})
