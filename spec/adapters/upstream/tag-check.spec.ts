import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { it, type TestContext } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { RegistryClient } from '../../../lib/adapters/upstream/registry-client.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import type { UpstreamHost } from '../../../lib/base/core/upstream-host.ts'
import { eventually } from '../../support/eventually.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const name = { registry: 'registry.test', repository: 'team/web', tag: 'main' }
const digest = fakeDigest('current')
const head = { mediaType: mediaTypes.ociManifest, sizeBytes: 321 }
/** Longer than the head start of a host. */
const waitMs = 2_000

type Respond = (response: ServerResponse, request: IncomingMessage) => void

const status =
  (code: number): Respond =>
  (response) =>
    response.writeHead(code, { 'docker-distribution-api-version': 'registry/2.0' }).end()
const serves: Respond = (response) =>
  response
    .writeHead(200, {
      'content-type': head.mediaType,
      'content-length': head.sizeBytes,
      'docker-content-digest': digest,
    })
    .end()
const hangs: Respond = () => {}

async function setUp(t: TestContext, responders: readonly Respond[], more: Partial<UpstreamHost> = {}) {
  const requests: string[] = []
  const hosts: UpstreamHost[] = []
  for (const [index, respond] of responders.entries()) {
    const server = createServer((request, response) => {
      requests.push(`${index} ${request.method} ${request.url}`)
      respond(response, request)
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    t.after(() => server.close().closeAllConnections())
    hosts.push({ url: `http://127.0.0.1:${(server.address() as AddressInfo).port}/v2`, ...more })
  }
  const client = new RegistryClient(async () => hosts)
  t.after(() => client[Symbol.dispose]())
  return {
    requests,
    check: (options = {}, tag = name.tag) => client.checkTag({ ...name, tag }, { waitMs, ...options }),
  }
}

it('sends one HEAD request for each check, only to the first host that serves the tag', async (t) => {
  const { check, requests } = await setUp(t, [serves, serves])
  for (let round = 0; round < 2; round++) assert.deepEqual(await check(), { state: 'served', digest, head })
  assert.deepEqual(requests, Array(2).fill('0 HEAD /v2/team/web/manifests/main'))
})

for (const [statuses, expected] of [
  [[401], 'refused'],
  [[403, 200], 'refused'],
  [[403], 'refused'],
  [[403, 503], 'down'],
  [[401, 503], 'refused'],
  [[404], 'missing'],
  [[429], 'down'],
  [[503], 'down'],
  [[404, 503], 'down'],
  [[503, 404], 'missing'],
  [[503, 401], 'refused'],
  [[404, 200], 'served'],
  [[], 'no-upstream'],
] as const) {
  it(`hosts that respond [${statuses}] result in ${expected}`, async (t) => {
    const { check } = await setUp(
      t,
      statuses.map((code) => (code === 200 ? serves : status(code))),
    )
    assert.equal((await check()).state, expected)
  })
}

it('notes that a 404 may hide an image for which the node has credentials', async (t) => {
  const { check } = await setUp(t, [status(404)], { hasCredentials: true })
  assert.deepEqual(await check(), { state: 'missing', hasCredentials: true })
})

it('leaves the tag to containerd if the hosts are unknown', async () => {
  using client = new RegistryClient(async () => undefined)
  assert.equal((await client.checkTag(name)).state, 'undecided')
})

it('takes an unresponsive registry for an outage', async (t) => {
  assert.equal((await (await setUp(t, [hangs])).check()).state, 'down')
})

it('asks the host behind an unresponsive one', async (t) => {
  assert.equal((await (await setUp(t, [hangs, serves])).check()).state, 'served')
})

it('leaves the tag to a registry whose API root responds, until a late request has failed', async (t) => {
  const waiting: ServerResponse[] = []
  const { check } = await setUp(t, [
    (response, request) => (request.url === '/v2/' ? status(200)(response, request) : waiting.push(response)),
  ])
  assert.equal((await check()).state, 'undecided')
  waiting[0]?.writeHead(504).end()
  await eventually(async () => (await check()).state === 'down')
})

it('leaves the tag to a registry whose last response was late', async (t) => {
  const waiting: (() => void)[] = []
  const { check } = await setUp(t, [(...request) => waiting.push(() => serves(...request))])
  assert.equal((await check()).state, 'down')
  waiting[0]?.()
  assert.equal((await check()).state, 'undecided')
})

it('leaves a silent registry to containerd if Starling has never reached it', async (t) => {
  const { check } = await setUp(t, [hangs])
  assert.partialDeepStrictEqual(await check({ hasSecondEntry: true }), {
    state: 'undecided',
    late: 'unresponsive',
  })
})

it('does not wait again for a silent registry, and notices its return without a pull', async (t) => {
  let respond = hangs
  const { check, requests } = await setUp(t, [(...request) => respond(...request)])
  const options = { hasSecondEntry: true, wasReached: true }
  for (const waitMs of [700, 3_600_000])
    assert.partialDeepStrictEqual(await check({ ...options, waitMs }), { state: 'down', isSilent: true })
  requests.length = 0
  respond = serves
  await eventually(() => requests.some((request) => request.includes('HEAD')), { timeoutMs: 15_000 })
  respond = (...request) => setTimeout(serves, 1_200, ...request)
  assert.equal((await check(options)).state, 'served')
})

const withSecondEntry = { hasSecondEntry: true, wasReached: true, waitMs: 700 }
const slowCache: Respond = (response, request) =>
  setTimeout(request.url?.endsWith('/main') ? serves : status(404), 600, response, request)

it('waits for a slow cache, although the registry behind it is silent', async (t) => {
  let respond = status(404)
  const { check } = await setUp(t, [slowCache, (...request) => respond(...request)])
  assert.equal((await check(withSecondEntry, 'gone')).state, 'missing')
  respond = hangs
  assert.partialDeepStrictEqual(await check(withSecondEntry, 'gone'), { state: 'down', isSilent: true })
  assert.equal((await check(withSecondEntry)).state, 'served')
  assert.partialDeepStrictEqual(await check({ ...withSecondEntry, waitMs: 3_600_000 }, 'gone'), {
    isSilent: true,
  })
})

it('does not take the responses of a cache for a route to the registry behind it', async (t) => {
  const { check } = await setUp(t, [slowCache, hangs])
  assert.partialDeepStrictEqual(await check(withSecondEntry, 'gone'), { state: 'undecided', isPartial: true })
})

it("takes containerd's timeout for the silence of a registry behind a cache, which still gets each request", async (t) => {
  let respond = status(503)
  const { check } = await setUp(t, [(...request) => respond(...request), hangs])
  const options = { ...withSecondEntry, hasContainerdTimedOut: true }
  assert.partialDeepStrictEqual(await check(options), { state: 'down', isSilent: true })
  respond = slowCache
  assert.equal((await check(options)).state, 'served')
})

const upToLogin = { ...withSecondEntry, stopsAtLogin: true }

it('finds a silent registry that was slow once, and has sent a prompt challenge since', async (t) => {
  let respond: Respond = (...request) => setTimeout(serves, 1_200, ...request)
  const { check } = await setUp(t, [(...request) => respond(...request)])
  await check({ ...withSecondEntry, waitMs: 1_100 })
  respond = status(401)
  await check(upToLogin)
  respond = hangs
  assert.partialDeepStrictEqual(await check(upToLogin), { isSilent: true })
})

it('finds a silent registry that was slow once, and has recovered without a pull', async (t) => {
  let respond: Respond = (...request) => setTimeout(serves, 1_200, ...request)
  const { check, requests } = await setUp(t, [(...request) => respond(...request)])
  await check({ ...withSecondEntry, waitMs: 1_100 })
  const count = requests.length
  respond = serves
  await eventually(() => requests.length > count, { timeoutMs: 30_000 })
  await delay(300)
  respond = hangs
  assert.partialDeepStrictEqual(await check(upToLogin), { isSilent: true })
})

it('takes a registry for slow instead of silent once its late challenge has arrived', async (t) => {
  const held: ServerResponse[] = []
  const { check } = await setUp(t, [(response) => held.push(response)])
  assert.partialDeepStrictEqual(await check(upToLogin), { isSilent: true })
  for (const response of held) response.writeHead(401).end()
  await delay(300)
  assert.partialDeepStrictEqual(await check(upToLogin), { state: 'undecided', late: 'slow' })
})

it('does not wait again for a silent cache before a registry that responds', async (t) => {
  let respond = hangs
  const { check } = await setUp(t, [hangs, (...request) => respond(...request)])
  await check(withSecondEntry)
  respond = serves
  assert.equal((await check({ ...withSecondEntry, waitMs: 3_600_000 })).state, 'served')
})

it('learns no silence from a check that only explains a failure', async (t) => {
  let respond = hangs
  const { check } = await setUp(t, [(...request) => respond(...request)])
  assert.equal((await check({ ...withSecondEntry, isPassive: true })).state, 'down')
  respond = slowCache
  assert.equal((await check(withSecondEntry)).state, 'served')
})

it('fetches no token if only a sign of life is needed', async (t) => {
  const { check, requests } = await setUp(t, [
    (response, { headers }) =>
      response.writeHead(401, { 'www-authenticate': `Bearer realm="http://${headers.host}/token"` }).end(),
  ])
  assert.equal((await check({ ...withSecondEntry, stopsAtLogin: true })).state, 'refused')
  assert.deepEqual(requests, ['0 HEAD /v2/team/web/manifests/main'])
})

for (const type of ['text/html', 'application/json'])
  it(`identifies a page of the type ${type} in place of a manifest`, async (t) => {
    const { check } = await setUp(t, [
      (response) => response.writeHead(200, { 'content-type': type }).end('{}'),
    ])
    assert.partialDeepStrictEqual(await check(), { state: 'refused', page: `sha256:${hash('sha256', '{}')}` })
  })
