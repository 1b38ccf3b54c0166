import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer as createTlsServer } from 'node:https'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { join } from 'node:path'
import { after, describe, it } from 'node:test'
import { RegistryClient } from '../../../lib/adapters/upstream/registry-client.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { makeTestAuthority, makeTestCluster } from '../../support/test-trust.ts'

const cleanup = new AsyncDisposableStack()
after(() => cleanup.disposeAsync())
const authority = await makeTestAuthority()
const [credentials] = (await makeTestCluster({ authority, nodes: [{ name: 'r' }] })).values()
const { certPem: cert = '', keyPem: key = '' } = credentials?.serving ?? {}
const ca = join(cleanup.use(await tempFolder('ca')).path, 'ca.crt')
await writeFile(ca, authority.serverCa.certPem)

async function listen(server: Server): Promise<number> {
  server.on('connection', (socket) => cleanup.defer(() => void socket.destroy()))
  cleanup.defer(() => void server.close())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return (server.address() as AddressInfo).port
}

/** A TLS registry with tokens, behind a link that delays all data. */
async function startRegistry(roundTripMs: number) {
  const seen = { connections: 0, requests: 0 }
  const port = await listen(
    createTlsServer({ cert, key }, ({ url = '', headers }, response) => {
      seen.requests++
      if (url.startsWith('/token')) return void response.end('{"token":"t"}')
      if (headers.authorization === undefined)
        response.writeHead(401, {
          'www-authenticate': `Bearer realm="https://${headers.host}/token"`,
          'content-length': 0,
        })
      else
        response.writeHead(200, {
          'content-type': mediaTypes.ociIndex,
          'docker-content-digest': fakeDigest('app'),
          'content-length': 500,
        })
      response.end()
    }),
  )
  const forward = (from: Socket, to: Socket) =>
    from
      .on('data', (data) => setTimeout(() => to.write(data), roundTripMs / 2))
      .on('error', () => to.destroy())
  const link = createServer((client) => {
    seen.connections++
    const server = connect(port, '127.0.0.1')
    forward(client, server)
    forward(server, client)
  })
  return { url: `https://127.0.0.1:${await listen(link)}/v2`, seen }
}

describe('requests to a TLS registry with tokens', { concurrency: true }, () => {
  for (const roundTripMs of [350, 900]) {
    it(`succeed at a round trip of ${roundTripMs} ms, and need one round trip from then on`, async () => {
      const { url, seen } = await startRegistry(roundTripMs)
      using client = new RegistryClient(async () => [{ url, ca: [ca] }])
      assert.equal(await client.probeAccess('r.test', 'app', '1'), 'given')
      assert.equal(await client.probeAccess('r.test', 'app', '2'), 'given')
      assert.deepEqual(seen, { connections: 1, requests: 4 })
    })
  }

  it('stop at a host whose CA only containerd may know, which is no outage', async () => {
    const [first, second] = [await startRegistry(0), await startRegistry(0)]
    using client = new RegistryClient(async () => [{ url: first.url }, { url: second.url, ca: [ca] }])
    assert.equal(await client.probeAccess('r.test', 'app', '1'), 'unknown')
    assert.deepEqual([client.hasResponded('r.test'), first.seen.requests], [true, 0])
    assert.equal(
      (await client.checkTag({ registry: 'r.test', repository: 'app', tag: '1' })).state,
      'undecided',
    )
    assert.equal(second.seen.connections, 0)
  })
})
