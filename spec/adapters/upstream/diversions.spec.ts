// A registry behind a proxy has no address class, so it may not lead to loopback. All listeners here are on loopback.

import assert from 'node:assert/strict'
import dns, { type LookupAddress } from 'node:dns'
import { it, type TestContext } from 'node:test'
import { UpstreamConnections } from '../../../lib/adapters/upstream/connections.ts'
import { DestinationPolicy } from '../../../lib/adapters/upstream/destination-policy.ts'
import { obstructionAdvice } from '../../../lib/adapters/upstream/obstruction-advice.ts'
import { RegistryClient } from '../../../lib/adapters/upstream/registry-client.ts'
import { createUpstreamReach } from '../../../lib/adapters/upstream/upstream-reach.ts'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { recordingLog, recordingMetrics } from '../../support/fake-cluster.ts'
import { digest, forPull, name, type Respond, serves, setUp } from './checked-hosts.ts'

const image = { ...name, reference: name.tag }
const blob = { ...name, digest }
const issuesToken: Respond = (response, request) =>
  request.url?.startsWith('/token') ? response.end('{"token":"local"}') : serves(response, request)

const ways: Record<string, (origin: string) => Respond> = {
  'a token realm': (origin) => (response, request) =>
    request.headers.authorization
      ? serves(response, request)
      : response.writeHead(401, { 'www-authenticate': `Bearer realm="${origin}/token"` }).end(),
  'a redirect':
    (origin) =>
    (response, { url = '' }) =>
      response.writeHead(307, { location: origin + URL.parse(url, origin)?.pathname }).end(),
  'a redirect to a login page': (origin) => (response) =>
    response.writeHead(302, { location: `${origin}/login?signature=secret` }).end(),
  "a token service's redirect":
    (origin) =>
    (response, { url = '', headers }) => {
      const challenge = { 'www-authenticate': `Bearer realm="http://${headers.host}/token"` }
      if (url.includes('/token')) response.writeHead(307, { location: `${origin}/token` }).end()
      else response.writeHead(401, challenge).end()
    },
}

/** The first listener is the registry and its proxy. The second is a service of the node. */
async function divert(t: TestContext, way: (origin: string) => Respond, hostname = '127.0.0.1') {
  const lab = await setUp(t, [(...args) => way(origin)(...args), issuesToken])
  const [proxy = '', service = ''] = lab.hosts.map(({ url }) => new URL(url).origin)
  const origin: string = service.replace('127.0.0.1', hostname)
  process.env.HTTP_PROXY = proxy
  t.after(() => delete process.env.HTTP_PROXY)
  const hosts = [{ url: 'http://registry.test/v2' }]
  const client = new RegistryClient(async () => hosts)
  t.after(() => client[Symbol.dispose]())
  const reached = () => lab.requests.filter((request) => request.startsWith('1 '))
  return { client, hosts, origin, service, reached, direct: lab.client }
}

for (const [title, way] of Object.entries(ways))
  for (const hostname of ['127.0.0.1', 'localhost'])
    it(`follows ${title} to ${hostname} in no request, and reports no outage, but ends the image's grant`, async (t) => {
      const { client, origin, reached } = await divert(t, way, hostname)
      const problem = `registry.test has a redirect or token realm to ${origin} (a loopback address), which the destination policy forbids`
      const undecided = { state: 'undecided', problem, isLate: true, isDiverted: true, isDenied: true }
      for (const options of [forPull, {}]) assert.deepEqual(await client.checkTag(name, options), undecided)
      assert.deepEqual(await client.recheckTag(name), undecided)
      const probe = await client.probeImage(image, { held: [digest] })
      assert.deepEqual(probe, { result: 'unknown', cause: 'obstructed', problem, denial: 'refused' })
      assert.equal(await client.checkOutage(image, 'usual'), 'unclear')
      assert.deepEqual(await client.probeRegistry(name.registry), { state: 'up' })
      assert.equal((await client.findOpenHost(name.registry))[0]?.problem, problem)
      assert.equal((await client.blobAccess(blob)).access, 'denied')
      assert.equal(await client.openBlob(blob, 0), undefined)
      for (const isManifest of [true, false])
        assert.deepEqual(await client.downloadFailed({ ...blob, isManifest }), {
          isFailing: false,
          diversion: problem,
        })
      assert.ok(client.hasResponded(name.registry))
      assert.ok(obstructionAdvice(problem).startsWith(`replace ${origin} with`))
      assert.deepEqual([reached(), client.silentEndpoints()], [[], []])
    })

it("follows a token realm and a redirect within the registry's own class", async (t) => {
  for (const way of Object.values(ways).slice(0, 2)) {
    const { direct, hosts, client } = await divert(t, way, 'localhost')
    assert.equal((await direct.checkTag(name)).state, 'served')
    hosts[0] = { url: `${process.env.HTTP_PROXY?.replace('127.0.0.1', 'localhost')}/v2` }
    assert.equal((await client.checkTag(name)).state, 'served')
  }
})

it('verifies an image at the registry behind a cache that it cannot follow', async (t) => {
  const { client, hosts, service } = await divert(t, ways['a redirect'] as (origin: string) => Respond)
  hosts.push({ url: `${service}/v2` })
  assert.equal((await client.probeImage(image, { held: [digest] })).result, 'given')
  // Containerd may get another build from the cache.
  assert.equal((await client.checkTag(name, forPull)).state, 'undecided')
})

it('ends an outage when the registry responds with a diversion', async (t) => {
  let isDown = true
  const { client } = await divert(t, (origin) => (response) => {
    response.writeHead(isDown ? 503 : 307, { location: origin }).end()
  })
  const parts = { clock: systemClock, log: recordingLog(), metrics: recordingMetrics() }
  const reach = createUpstreamReach({ client, isReachableByDefault: true, ...parts })
  using health = reach.health
  await reach.checkTag(name, { followsPull: true })
  assert.equal(reach.unreachable().length, 1)
  isDown = false
  await health.recheck(name.registry)
  assert.deepEqual(reach.unreachable(), [])
})

async function connectionsTo(t: TestContext) {
  const { hosts, requests, servers } = await setUp(t, [serves])
  const connections = new UpstreamConnections()
  t.after(() => connections.close())
  const url = new URL(hosts[0]?.url.replace('127.0.0.1', 'service.test') ?? '')
  const found: LookupAddress[] = [{ address: '127.0.0.1', family: 4 }]
  t.mock.method(dns, 'lookup', (_name: string, _options: object, callback: (...args: unknown[]) => void) =>
    setImmediate(callback, null, found),
  )
  let accepted = 0
  servers[0]?.on('connection', () => accepted++)
  const request = {
    method: 'HEAD',
    headers: {},
    tls: {},
    stepTimeoutMs: 60_000,
    maxBodySizeBytes: 0,
  } as const
  const send = (policy: DestinationPolicy, isBackground = false) =>
    connections.send(url, { ...request, policy, isBackground })
  return { url, found, send, counts: () => ({ accepted, requests: requests.length }) }
}

it('sends nothing over an idle connection that another host has opened', async (t) => {
  const { url, send, counts } = await connectionsTo(t)
  const own = new DestinationPolicy(url.href)
  for (const isBackground of [false, true]) {
    await send(own)
    await send(own)
    await assert.rejects(send(new DestinationPolicy('http://registry.test/v2'), isBackground), {
      kind: 'diverted',
    })
  }
  assert.deepEqual(counts(), { accepted: 2, requests: 4 })
})

it('connects only to the allowed addresses of a name', async (t) => {
  const { url, found, send, counts } = await connectionsTo(t)
  found.unshift({ address: '127.0.0.2', family: 4 })
  const policy = new DestinationPolicy(url.href)
  t.mock.method(policy, 'allows', (_url: URL, address: string) => address !== '127.0.0.1')
  // Nothing listens at the allowed address.
  await assert.rejects(send(policy), { code: 'ECONNREFUSED' })
  assert.equal(counts().accepted, 0)
})

it('follows no step from HTTPS to HTTP', async (t) => {
  const { send, counts } = await connectionsTo(t)
  await assert.rejects(send(new DestinationPolicy('https://service.test/v2')), /\(no HTTPS\)/)
  assert.equal(counts().accepted, 0)
})
