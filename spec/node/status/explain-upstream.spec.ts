import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { after, before, describe, it } from 'node:test'
import type { ExplainView } from '../../../lib/core/activity-view.ts'
import { type Cluster, createCluster } from '../../support/cluster.ts'
import { eventually } from '../../support/eventually.ts'

describe('explain after a pull that fell back to the registry', () => {
  const requests: string[] = []
  /** Issues anonymous tokens, then responds to GET with the status in the repository name. Like Docker Hub, it does not limit HEAD. */
  const registry = createServer(({ url = '', method, headers }, response) => {
    requests.push(url)
    const challenge = { 'www-authenticate': `Bearer realm="http://${headers.host}/token"` }
    if (url.startsWith('/token')) response.end('{"token":"anonymous"}')
    else if (headers.authorization !== 'Bearer anonymous') response.writeHead(401, challenge).end()
    else {
      response.writeHead(method === 'HEAD' ? 200 : Number(/status-(\d+)/.exec(url)?.[1] ?? 200))
      response.end('{"schemaVersion":2,"manifests":[]}')
    }
  })
  let cluster: Cluster
  const explain = (repository: string) => cluster.node(0).ops<ExplainView>(`explain/up.test/${repository}:1`)

  before(async () => {
    await once(registry.listen(0, '127.0.0.1'), 'listening')
    const { port } = registry.address() as AddressInfo
    const configure = (config: object) => ({
      ...config,
      manageHosts: true,
      'disable-default-registry-endpoint': true,
    })
    cluster = await createCluster({ nodes: 1, started: 0, configure })
    await writeFile(
      cluster.node(0).registriesFile,
      `mirrors: {up.test: {endpoint: ["http://127.0.0.1:${port}"]}}`,
    )
    await cluster.node(0).start()
  })
  after(async () => {
    await cluster?.dispose()
    registry.close()
  })

  for (const [status, expected] of [
    [401, /requires credentials \(401.*imagePullSecrets/],
    [429, /is rate-limiting anonymous pulls \(429/],
    [404, /does not have the image/],
    [503, /returned an error \(503/],
    [200, undefined],
  ] as const) {
    it(`reports ${expected === undefined ? 'no problem' : 'the cause'} if the registry responds ${status}`, async () => {
      await cluster.node(0).fetch(`/v2/status-${status}/manifests/1?ns=up.test`)
      const { verdict, steps } = await eventually(async () => {
        const view = await explain(`status-${status}`)
        return view.last.length > 0 ? view : undefined
      })
      assert.equal(steps.at(-1)?.state, expected === undefined ? 'good' : 'warning')
      if (expected !== undefined) assert.match(verdict, expected)
    })
  }

  it('does not contact the registry for an image that no client requested', async () => {
    await explain('unused')
    assert.ok(!requests.some((url) => url.includes('unused')))
  })
})
