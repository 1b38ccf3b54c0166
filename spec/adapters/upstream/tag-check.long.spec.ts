import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import type { Server, ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { describe, it } from 'node:test'
import { RegistryClient } from '../../../lib/adapters/upstream/registry-client.ts'
import { eventually } from '../../support/eventually.ts'
import { digest, forPull, hangs, head, name, type Respond, serves, setUp, status } from './checked-hosts.ts'

const upToLogin = { ...forPull, stopsAtLogin: true }
const forHint = { hint: true, stopsAtLogin: true }
const silent = { state: 'down', isSilent: true }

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

it('attributes a refusal to the cache that has sent it', async (t) => {
  const { check, client } = await setUp(t, [status(401), status(503)], { namespace: name.registry })
  const [cache] = (await client.hostsOf(name.registry)) ?? []
  for (const result of [
    await check(),
    await client.probeImage({ ...name, reference: name.tag }, { held: [] }),
  ])
    assert.ok('mirror' in result && result.mirror.includes(new URL(cache?.url ?? '').host))
})

it('notes that a 404 may hide an image for which the node has credentials', async (t) => {
  const { check } = await setUp(t, [status(404)], { hasCredentials: true })
  assert.deepEqual(await check(), { state: 'missing', hasCredentials: true, refusedBy: 'registry' })
})

it('leaves the tag to containerd if the hosts are unknown', async () => {
  using client = new RegistryClient(async () => undefined)
  assert.equal((await client.checkTag(name)).state, 'undecided')
})

const closes: Respond = (response) => response.destroy()
const challenges: Respond = (response, { headers }) =>
  response.writeHead(401, { 'www-authenticate': `Bearer realm="http://${headers.host}/token"` }).end()
const hangsAtLogin: Respond = (response, request) =>
  request.url?.startsWith('/token') || challenges(response, request)
const timesOut: Respond = (...request) => setTimeout(status(504), 2_500, ...request)
const slowCache: Respond = (response, request) =>
  setTimeout(request.url?.endsWith('/main') ? serves : status(404), 1_500, response, request)

describe('with an unresponsive host', { concurrency: true }, () => {
  for (const [title, responders, outcomes, expected] of [
    ['it is silent for containerd too', [hangs], [], 'silent'],
    ["containerd's requests time out", [hangs], ['timeout'], 'silent'],
    ['its token service is silent', [hangsAtLogin], [], 'silent'],
    ['its gateway reports a timeout', [timesOut], ['timeout'], 'silent'],
    ['its gateway reports a timeout only to Starling', [timesOut], ['responded'], 'undecided'],
    ['its gateway reports a timeout, and the next host serves the tag', [timesOut, serves], [], 'served'],
    ['only containerd reaches it', [hangs], ['responded'], 'undecided'],
    ['it fails quickly for containerd', [hangs], ['failed'], 'down'],
    ['it fails quickly only for Starling', [closes], [], 'silent'],
    ['no probe is possible', [hangs], ['unknown'], 'undecided'],
    ['its cache fails for containerd too', [status(503), hangs], ['failed'], 'silent'],
    ['its cache fails only for Starling', [status(503), hangs], ['responded'], 'undecided'],
    ['its cache fails for Starling, and hangs for containerd', [status(503), hangs], [], 'silent'],
    ['its cache lacks the tag', [status(404), hangs], [], 'silent'],
    ['its cache requires credentials', [status(401), hangs], [], 'refused'],
    ['only containerd reaches its cache', [hangs, hangs], ['responded'], 'undecided'],
    [
      'only containerd reaches the last of three',
      [hangs, hangs, hangs],
      ['timeout', 'timeout', 'responded'],
      'undecided',
    ],
    ['all three are silent', [hangs, hangs, hangs], [], 'silent'],
    ['the next host serves the tag', [hangs, serves], [], 'served'],
    ['the next host serves the tag, and no probe is possible', [hangs, serves], ['unknown'], 'served'],
    ['it may serve another build to containerd', [hangs, serves], ['responded'], 'undecided'],
  ] as const)
    it(`the result is ${expected} if ${title}`, async (t) => {
      const { check, containerd } = await setUp(t, responders)
      containerd.push(...outcomes)
      const result = await check()
      assert.equal('isSilent' in result ? 'silent' : result.state, expected)
    })

  const late =
    (code: number): Respond =>
    (...request) =>
      setTimeout(status(code), 4_000, ...request)
  for (const [title, responders, expected] of [
    ['a late refusal', [late(401)], 'up'],
    ['a late refusal behind a failing cache', [status(503), late(401)], 'up'],
    ['a late failure behind a cache that lacks the tag', [status(404), late(504)], 'down'],
    ['a closed connection behind a failing cache', [status(503), closes], 'down'],
  ] as const)
    it(`after a failed pull, ${title} counts as ${expected}`, async (t) => {
      const { client, containerd } = await setUp(t, responders, { hasCredentials: true })
      containerd.push('responded')
      assert.equal(await client.checkOutage({ ...name, reference: name.tag }, 'patient'), expected)
    })

  it("a late 503 for Starling does not replace a pull's probe of the cache", async (t) => {
    const held: ServerResponse[] = []
    const { check, containerd, probes } = await setUp(t, [(response) => held.push(response), hangs])
    const checking = check()
    await eventually(() => probes.includes(0))
    containerd.push('responded')
    held[0]?.writeHead(503).end()
    assert.equal((await checking).state, 'undecided')
  })

  it("the 503s for other pulls cancel no pull's probe of the cache", async (t) => {
    const { check, containerd, probes } = await setUp(t, [status(503), hangs])
    const checks = []
    const probe = Promise.withResolvers<'responded'>()
    containerd.push(probe.promise)
    const count = () => probes.filter((host) => host === 0).length
    while (checks.length < 2) {
      checks.push(check())
      await eventually(() => count() >= checks.length)
    }
    probe.resolve('responded')
    assert.deepEqual(await Array.fromAsync(checks, ({ state }) => state), ['undecided', 'undecided'])
    assert.equal(count(), 2)
  })

  it('a check without a pull starts no probe, and reports a known silence', async (t) => {
    const { check, probes } = await setUp(t, [hangs])
    const result = await check({})
    assert.deepEqual([result.state, 'isSilent' in result, probes], ['down', false, []])
    await check()
    assert.partialDeepStrictEqual(await check({}), silent)
  })

  it('a late response ends the silence', async (t) => {
    const held: ServerResponse[] = []
    const { check, client } = await setUp(t, [(response) => held.push(response)])
    assert.partialDeepStrictEqual(await check(upToLogin), silent)
    assert.equal(client.silentEndpoints().length, 1)
    held[0]?.writeHead(401).end()
    await eventually(() => client.silentEndpoints().length === 0)
  })

  for (const options of [forPull, upToLogin])
    it(`a host that accepts connections again may respond slowly: ${Object.keys(options)}`, async (t) => {
      const held: ServerResponse[] = []
      const { check, client, servers } = await setUp(t, [(response) => held.push(response)])
      const [server] = servers as [Server]
      const { port } = server.address() as AddressInfo
      server.close()
      assert.partialDeepStrictEqual(await check(options), silent)
      await once(server.listen(port, '127.0.0.1'), 'listening')
      const checking = check(options)
      await eventually(() => held.length > 0 && client.silentEndpoints().length === 0)
      for (const response of held) response.writeHead(401).end()
      assert.equal((await checking).state, 'refused')
    })

  it('a new connection is no recovery of a host that has always accepted them', async (t) => {
    let respond = serves
    const { check, client, requests } = await setUp(t, [(...request) => respond(...request)])
    await check()
    respond = hangs
    await check()
    const [before, checking] = [requests.length, check()]
    await eventually(() => requests.length > before)
    assert.equal(client.silentEndpoints().length, 1)
    assert.partialDeepStrictEqual(await checking, silent)
  })

  it('a recovery between two pulls is noticed without a probe', async (t) => {
    let respond = hangs
    const { check, client } = await setUp(t, [(...request) => respond(...request)])
    assert.partialDeepStrictEqual(await check(upToLogin), silent)
    respond = status(401)
    await eventually(() => client.silentEndpoints().length === 0)
  })

  it('a challenge ends the silence only if it is new', async (t) => {
    let respond = hangs
    const { check, client } = await setUp(t, [(...request) => respond(...request)])
    await check()
    respond = hangsAtLogin
    const checking = check()
    await eventually(() => client.silentEndpoints().length === 0)
    await checking
    for (const options of [forPull, upToLogin]) assert.partialDeepStrictEqual(await check(options), silent)
  })

  it('a registry that has failed is requested again after the wait for its cache', async (t) => {
    const responders = [serves, status(503)]
    const { check, containerd } = await setUp(t, [hangs, (...request) => responders.pop()?.(...request)])
    containerd.push('timeout', 'failed')
    assert.equal((await check()).state, 'served')
  })

  it('probes notice a recovery between pulls, if only containerd has a route', async (t) => {
    const { check, client, containerd } = await setUp(t, [closes])
    assert.partialDeepStrictEqual(await check(), silent)
    containerd.push('responded')
    await eventually(() => client.silentEndpoints().length === 0)
    assert.partialDeepStrictEqual(await check(), { state: 'undecided', lacksRoute: true })
  })

  it('a slow cache is awaited, although the registry behind it is silent', async (t) => {
    const { check } = await setUp(t, [slowCache, hangs])
    assert.partialDeepStrictEqual(await check(forPull, 'gone'), silent)
    assert.equal((await check()).state, 'served')
  })

  for (const hasRoute of [true, false])
    it(`the second entry replaces the probe, ${hasRoute ? 'until a response' : 'briefly if Starling has no route'}`, async (t) => {
      let respond = serves
      const { check, client, containerd, advance } = await setUp(t, [(...request) => respond(...request)])
      containerd.push('unknown')
      if (hasRoute) await check()
      respond = hangs
      assert.equal((await check()).state, 'undecided')
      advance(30_000)
      client.pullFailed(name)
      assert.partialDeepStrictEqual(await check(), silent)
      advance(10_000)
      assert.equal('isSilent' in (await check()), hasRoute)
      respond = serves
      assert.equal((await check()).state, 'served')
      assert.deepEqual(client.silentEndpoints(), [])
    })

  for (const hasRoute of [true, false])
    it(`containerd's timeout ${hasRoute ? 'outweighs' : 'without a route for Starling does not outweigh'} the response to a probe`, async (t) => {
      let respond: Respond = (...request) =>
        hasRoute && request[1].url?.includes('.invalid') && status(404)(...request)
      const { check, client, containerd, advance } = await setUp(t, [(...request) => respond(...request)], {
        namespace: name.registry,
      })
      containerd.push('responded')
      assert.equal((await check()).state, 'undecided')
      advance(30_000)
      client.pullFailed(name)
      if (hasRoute) await eventually(() => client.silentEndpoints().length === 1)
      for (let round = 0; round < 2; round++) assert.equal('isSilent' in (await check()), hasRoute)
      respond = serves
      assert.deepEqual([(await check()).state, client.silentEndpoints()], ['served', []])
    })

  it("a hint probes another repository than it requests, and only a pull's stall is a hint", async (t) => {
    const play = async (options: object) => {
      const { check, client, probed, servers } = await setUp(t, [hangs])
      if (options === forHint) servers[0]?.close()
      const stalls: string[] = []
      client.events.on('stall', (registry) => stalls.push(registry))
      assert.partialDeepStrictEqual(await check(options), options === forHint ? { state: 'down' } : silent)
      return [[...probed], stalls]
    }
    assert.deepEqual(await Promise.all([forHint, forPull].map(play)), [
      [['starling/probe'], []],
      [[name.repository], [name.registry]],
    ])
  })

  it('a hint does not end the silence of a repository that hangs for a pull', async (t) => {
    const { check } = await setUp(t, [
      (...request) => request[1].url?.endsWith('/main') || serves(...request),
    ])
    await check()
    assert.partialDeepStrictEqual(await check(forHint, 'other'), silent)
  })

  for (const isReused of [false, true])
    it(`a hint shortens no wait at a host that hangs on a ${isReused ? 'reused' : 'new'} connection, and then is slow`, async (t) => {
      let respond = serves
      const { check } = await setUp(t, [(...request) => respond(...request)])
      if (isReused) await check()
      respond = hangs
      await check(forHint)
      respond = (...request) => setTimeout(serves, 2_500, ...request)
      assert.equal((await check()).state, 'served')
    })

  it('a recheck tells a missing route from an outage, and begins no silence', async (t) => {
    const { client, containerd } = await setUp(t, [closes])
    containerd[0] = 'timeout'
    assert.equal((await client.recheckTag(name)).state, 'down')
    containerd[0] = 'responded'
    assert.partialDeepStrictEqual(await client.recheckTag(name), { lacksRoute: true })
  })

  it("without a probe or a second entry, Starling's own requests decide", async (t) => {
    const { check, containerd } = await setUp(t, [hangs])
    containerd.push('unknown')
    assert.partialDeepStrictEqual(await check({ pull: { hasSecondEntry: false } }), silent)
  })
})

it('a hint costs a working registry one request', async (t) => {
  const { check, requests, probes } = await setUp(t, [challenges, hangs])
  await check(forHint)
  assert.deepEqual([requests.length, probes], [1, []])
})

it('fetches no token if only a sign of life is needed', async (t) => {
  const { check, requests } = await setUp(t, [challenges])
  assert.equal((await check(upToLogin)).state, 'refused')
  assert.deepEqual(requests, ['0 HEAD /v2/team/web/manifests/main'])
})

for (const type of ['text/html', 'application/json'])
  it(`identifies a page of the type ${type} in place of a manifest`, async (t) => {
    const { check, containerd } = await setUp(t, [
      (response) => response.writeHead(200, { 'content-type': type }).end('{}'),
    ])
    containerd[0] = 'responded'
    assert.partialDeepStrictEqual(await check(), { state: 'refused', page: `sha256:${hash('sha256', '{}')}` })
  })
