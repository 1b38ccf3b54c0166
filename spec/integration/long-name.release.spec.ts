import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { PeerView } from '../../lib/base/core/ops-view.ts'
import { commonNameOf } from '../../lib/cluster/trust/common-name.ts'
import { createJoinedNodes, firstToken, type JoinedNodes } from '../support/cluster/joined-nodes.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { fetchRegistry } from '../support/cluster/registry-client.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'

/** The longest name that Kubernetes allows. */
const longName = `ip-10-0-0-7.${'a-subdomain.'.repeat(20)}x`.padEnd(253, 'x')
const waits = { timeoutMs: 30_000, intervalMs: 100 }

let nodes: JoinedNodes
let server: ClusterNode
let agent: ClusterNode

async function stateOfAgent(): Promise<string | undefined> {
  return (await server.ops<PeerView[]>('peers')).find(({ name }) => name === longName)?.state
}

describe('a node with a name of 253 characters', () => {
  before(async () => {
    assert.equal(longName.length, 253)
    nodes = await createJoinedNodes()
    server = await nodes.add('server-1', { role: 'server', config: { 'embedded-registry': true } })
    await server.start()
    const through = { server, token: await firstToken(server, 'node') }
    agent = await nodes.add('long', { through, config: { node: { name: longName } } })
    await agent.start()
  })
  after(() => nodes?.[Symbol.asyncDispose]())

  it('joins a server, is listed under its full name, and serves its images', async () => {
    await eventually(async () => (await stateOfAgent()) === 'alive', waits)
    const { stdout } = await server.cli('node', 'list')
    assert.match(stdout, new RegExp(`^${longName} +agent `, 'm'))
    const image = await buildImage({ seed: 'long-name', layers: [{ sizeBytes: 200_000 }] })
    await putImage(agent, 'registry.test/app:1', image)
    await eventually(
      async () => (await server.fetch('/v2/app/manifests/1?ns=registry.test')).digest === image.root.digest,
      waits,
    )
    const [layer] = image.layers
    const blob = await server.fetch(`/v2/app/blobs/${layer?.digest}?ns=registry.test`)
    assert.deepEqual([blob.status, blob.digest], [200, layer?.digest])
  })

  it('is revoked by "starling node revoke" with the shortened name from its certificate', async () => {
    const mayAsk = async () =>
      (await fetchRegistry(new URL('/v2/', server.registryUrl), await agent.clientTls())).status
    assert.equal(await mayAsk(), 200)
    const { code, stdout, stderr } = await server.cli('node', 'revoke', commonNameOf(longName))
    assert.equal(code, 0, stderr)
    assert.match(stderr, new RegExp(`identities of ${longName};`))
    assert.match(stdout, /: revoked$/m)
    await eventually(async () => (await stateOfAgent()) !== 'alive', waits)
    await eventually(async () => (await mayAsk()) === 403, waits)
    await agent.stop()
    agent.launch()
    await eventually(
      () => agent.logs().some(({ reason, msg }) => /was revoked/.test(`${reason} ${msg}`)),
      waits,
    )
  })
})
