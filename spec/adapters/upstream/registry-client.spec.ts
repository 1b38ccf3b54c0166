import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { after, before, beforeEach, describe, it } from 'node:test'
import { RegistryClient } from '../../../lib/adapters/upstream/registry-client.ts'
import { type Digest, parseDigest } from '../../../lib/base/core/digest.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import type { UpstreamHost } from '../../../lib/base/core/upstream-host.ts'
import { reserveAddress } from '../../support/cluster/network.ts'
import { eventually } from '../../support/eventually.ts'

const address = reserveAddress()
const down = `http://${address}:9`
const manifestOf = (name: string) =>
  JSON.stringify({ schemaVersion: 2, manifests: [], annotations: { name } })
const digestOf = (name: string) => parseDigest(`sha256:${hash('sha256', manifestOf(name), 'hex')}`)
const page = { 'content-type': 'text/html; charset=utf-8' }
const seen: { origin: string; method: string | undefined; url: URL; headers: IncomingMessage['headers'] }[] =
  []
/** Two origins with the same routes. */
let [front, back] = ['', '']

/** The first part of the repository name selects what stands in front of the registry. Tag `1` is the manifest `app`. */
function respond(request: IncomingMessage, response: ServerResponse): unknown {
  const { method, headers } = request
  const origin = `http://${headers.host}`
  const url = new URL(request.url ?? '', origin)
  seen.push({ origin, method, url, headers })
  const send = (status: number, fields: Record<string, string> = {}, body = '') =>
    response.writeHead(status, { ...fields, 'content-length': Buffer.byteLength(body) }).end(body)
  const redirect = (location: string) => send(307, { location })
  const challenge = (realm: string, rest = '') =>
    send(401, { 'www-authenticate': `Bearer realm="${realm}",service="s"${rest}` })
  const fieldsOf = (name: string) => ({
    'content-type': mediaTypes.ociIndex,
    'docker-content-digest': digestOf(name),
  })
  const [, kind, name, rest = ''] =
    /^\/v2\/([^/]+)\/(.+)\/((?:manifests|blobs)\/.+)$/.exec(url.pathname) ?? []
  const serve = (image: string, fields: Record<string, string> = fieldsOf(image)) =>
    ['manifests/1', `manifests/${digestOf(image)}`, `blobs/${digestOf(image)}`].includes(rest)
      ? send(200, fields, manifestOf(image))
      : send(404)
  const withToken = (refuse: () => unknown) => {
    if (headers.authorization !== `Bearer ${origin}|repository:${kind}/${name}:pull`) return refuse()
    if (name === 'stored') return redirect(`${back}/v2/open/app/${rest}`)
    return name === 'closed' ? send(401) : serve('app')
  }
  const token = () => `${origin}|${url.searchParams.get('scope')}`
  const routes: Record<string, () => unknown> = {
    '/token': () => send(url.searchParams.has('service') ? 200 : 400, {}, JSON.stringify({ token: token() })),
    '/oauth': () => send(200, {}, JSON.stringify({ token: '', access_token: token() })),
    '/login': () => send(200, page, '<h1>Sign in</h1>'),
    '/login/v2/': () => redirect('/login'),
    '/v2/': () => send(200),
    '/null': () => send(200, {}, 'null'),
    '/broken': () => send(503),
    open: () => serve('app'),
    basic: () => send(401, { 'www-authenticate': 'Basic realm="r"' }),
    busy: () => send(429),
    failing: () => send(503),
    forbidden: () => send(403),
    token: () => withToken(() => challenge(`${origin}/token`, `,scope="repository:token/${name}:pull"`)),
    'no-scope': () => withToken(() => challenge(`${origin}/oauth`)),
    'two-challenges': () =>
      withToken(() =>
        send(401, { 'www-authenticate': `Basic realm="r", Bearer realm="${origin}/token",service="s"` }),
      ),
    'token-file': () => challenge('file:///nowhere'),
    'token-login': () => challenge(`${back}/login`),
    'token-null': () => challenge(`${back}/null`),
    'token-broken': () => challenge(`${back}/broken`),
    'token-down': () => challenge(`${down}/token`),
    gateway: () => redirect(`${back}/v2/token/${name}/${rest}`),
    'gateway-down': () => redirect(`${down}${url.pathname}`),
    'needs-agent': () => (/^starling\/\d/.test(headers['user-agent'] ?? '') ? serve('app') : send(403)),
    'needs-ns': () => serve(url.searchParams.get('ns') === 'a.test' ? 'app' : 'other'),
    'no-digest': () => serve('app', { 'content-type': mediaTypes.ociIndex }),
    'no-type': () => serve('app', { 'content-type': 'application/octet-stream' }),
    'no-head': () => (method === 'HEAD' ? send(405) : serve('app')),
    sso: () => redirect(`${back}/login?next=${url.pathname}`),
    'sso-down': () => redirect(`${down}/login?next=${url.pathname}`),
    'sso-broken': () => redirect(`${back}/broken`),
    loop: () => redirect(url.pathname),
    portal: () => send(200, page, '<h1>Accept the terms</h1>'),
    'portal-with-digest': () => send(200, { ...fieldsOf('app'), ...page }),
    'json-error': () => send(200, { 'content-type': 'application/json' }, '{"error":"sign in"}'),
    'typed-page': () => send(200, { 'content-type': mediaTypes.ociIndex }, '<h1>Sign in</h1>'),
    stalled: () => response.writeHead(206).write('abc'),
    empty: () => send(200),
    'no-content': () => send(204),
    huge: () => send(200, {}, manifestOf('x'.repeat(5 * 2 ** 20))),
    placeholder: () => send(200, fieldsOf('other'), manifestOf('other')),
    other: () => serve('other'),
    alias: () => redirect(`/v2/other/${name}/${rest}`),
  }
  return (routes[kind ?? url.pathname] ?? (() => send(404)))()
}

const clientOf = (...hosts: UpstreamHost[]) => new RegistryClient(async () => hosts)

async function probe(hosts: UpstreamHost[], repository: string, reference: string, held: Digest[] = []) {
  using client = clientOf(...hosts)
  return await client.probeAccess('a.test', repository, reference, held)
}

describe('anonymous requests to a registry', () => {
  const servers = [createServer(respond), createServer(respond)]
  before(async () => {
    await Promise.all(servers.map((server) => once(server.listen(0, address), 'listening')))
    ;[front = '', back = ''] = servers.map(
      (one) => `http://${address}:${(one.address() as AddressInfo).port}`,
    )
  })
  beforeEach(() => void seen.splice(0))
  after(() => {
    for (const server of servers) server.close().closeAllConnections()
  })
  const host = () => ({ url: `${front}/v2` })
  /** A host that behaves like `kind` for every repository. */
  const hostOf = (kind: string): UpstreamHost =>
    kind === 'down' ? { url: `${down}/v2` } : { ...host(), rewrite: () => `${kind}/app` }
  const kindsSeen = () => seen.map(({ url }) => url.pathname.split('/')[2]).filter(Boolean)
  const held = [digestOf('app')]

  const cases = {
    given: [
      ...['open', 'token', 'no-scope', 'two-challenges', 'gateway', 'needs-agent'],
      ...['no-digest', 'no-type', 'no-head'],
    ],
    refused: [
      ...[
        'basic',
        'token-file',
        'token-login',
        'token-null',
        'sso',
        'sso-down',
        'sso-broken',
        'loop',
        'portal',
      ],
      ...['portal-with-digest', 'json-error', 'typed-page', 'empty', 'no-content', 'huge', 'placeholder'],
    ],
    unknown: ['busy', 'token-broken', 'token-down', 'gateway-down'],
    missing: ['none', 'alias'],
  }
  for (const [expected, kinds] of Object.entries(cases)) {
    for (const kind of kinds) {
      it(`${kind}: ${expected}, by tag and by digest`, async () => {
        for (const reference of ['1', digestOf('app')])
          assert.equal(await probe([host()], `${kind}/app`, reference, held), expected)
        for (const { origin, headers } of seen)
          assert.ok(
            headers.authorization?.startsWith(`Bearer ${origin}|`) ?? true,
            'tokens stay at their origin',
          )
      })
    }
  }

  it('is refused with an anonymous token for a private repository, also behind a gateway', async () => {
    for (const kind of ['token', 'gateway'])
      assert.equal(await probe([host()], `${kind}/closed`, '1'), 'refused')
  })

  it('downloads no manifest from a registry that reports its digest', async () => {
    await probe([host()], 'token/app', '1', held)
    assert.deepEqual(
      seen.map(({ method, url }) => `${method} ${url.pathname}`),
      ['HEAD /v2/token/app/manifests/1', 'GET /token', 'HEAD /v2/token/app/manifests/1'],
    )
  })

  it('accepts a tag that was pushed again, unless another host may be the source of the held image', async () => {
    assert.equal(await probe([host()], 'other/app', '1', held), 'given')
    assert.equal(await probe([hostOf('basic'), host()], 'other/app', '1', held), 'refused')
    seen.splice(0)
    assert.equal(await probe([host(), hostOf('basic')], 'other/app', '1', held), 'inconclusive')
    assert.equal(await probe([host(), hostOf('basic')], 'open/app', '1', held), 'given')
    assert.ok(!kindsSeen().includes('basic'))
  })

  it('lets only a host with the resolve capability declare an image public', async () => {
    const mirror = { ...hostOf('open'), isPullOnly: true }
    const hosts = [mirror, hostOf('basic')]
    assert.equal(await probe(hosts, 'app', digestOf('app'), held), 'inconclusive')
    assert.equal(await probe(hosts, 'app', '1', held), 'refused')
    assert.deepEqual(kindsSeen(), ['open', 'basic', 'basic'])
    assert.equal(await probe([mirror, hostOf('no-digest')], 'app', digestOf('app'), held), 'given')
    assert.equal(await probe([mirror, mirror, hostOf('open')], 'app', digestOf('app'), held), 'given')
    for (const rest of [[], [hostOf('failing')], [hostOf('none')]])
      assert.equal(await probe([mirror, ...rest], 'app', digestOf('app'), held), 'inconclusive')
  })

  it('does not take a registry for air-gapped if its only hosts serve images by digest', async () => {
    const hosts = [{ ...hostOf('basic'), isPullOnly: true }]
    assert.equal(await probe(hosts, 'app', digestOf('app'), held), 'refused')
    assert.equal(await probe(hosts, 'app', '1', held), 'unknown')
    assert.equal(await probe([], 'app', '1', held), 'no-upstream')
  })

  it("stops at a host that may accept the node's credentials", async () => {
    for (const [kind, result] of [
      ['basic', 'refused'],
      ['none', 'missing'],
      ['failing', 'given'],
    ] as const)
      assert.equal(
        await probe([{ ...hostOf(kind), hasCredentials: true }, hostOf('open')], 'app', '1'),
        result,
      )
    assert.deepEqual(kindsSeen(), ['basic', 'none', 'failing', 'open'])
  })

  it('sends nothing if the hosts are unknown, and reports the registry until they are known', async () => {
    let hosts: UpstreamHost[] | undefined
    using client = new RegistryClient(async () => hosts)
    assert.equal(await client.probeAccess('a.test', 'open/app', '1'), 'hosts-unknown')
    assert.equal(
      (await client.checkTag({ registry: 'a.test', repository: 'open/app', tag: '1' })).state,
      'undecided',
    )
    assert.deepEqual(client.registriesWithUnknownHosts(), ['a.test'])
    hosts = [host()]
    await eventually(() => client.registriesWithUnknownHosts().length === 0)
    assert.deepEqual(seen, [])
  })

  it('reuses the connection and the token, except to test for an outage', async () => {
    using client = clientOf(host())
    let connections = 0
    const count = () => connections++
    servers[0]?.on('connection', count)
    for (const reference of ['1', digestOf('app'), '1'])
      await client.probeAccess('a.test', 'token/app', reference)
    assert.deepEqual([seen.length, connections], [5, 1])
    await client.checkTag({ registry: 'a.test', repository: 'token/app', tag: '1' })
    assert.equal(seen.at(-2)?.url.pathname, '/token')
    servers[0]?.off('connection', count)
  })

  it('finds out whether containerd would get a blob, from its first byte', async () => {
    const blob = { registry: 'a.test', repository: 'app', digest: digestOf('app') }
    for (const [access, ...rows] of [
      ['serves', 'open', 'token', 'gateway', 'down none failing open'],
      ['denied', 'basic open', 'sso', 'portal'],
      ['absent', 'none', 'down', 'busy none'],
    ]) {
      for (const row of rows) {
        using client = clientOf(...row.split(' ').map(hostOf))
        assert.equal((await client.blobAccess(blob)).access, access, row)
      }
    }
    assert.ok(seen.every(({ url, headers }) => url.pathname === '/token' || headers.range === 'bytes=0-0'))
  })

  it('takes a 404 for an outage only if the API root responds 404 too', async () => {
    for (const [path, result, state] of [
      ['/ingress/v2', 'unknown', 'down'],
      ['/v2/project', 'missing', 'missing'],
    ]) {
      using client = clientOf({ url: `${front}${path}` })
      assert.equal(await client.probeAccess('a.test', 'app', '1'), result)
      assert.equal((await client.checkTag({ registry: 'a.test', repository: 'app', tag: '1' })).state, state)
    }
  })

  it('samples a blob up to a size or a time, if it is served anonymously', async () => {
    const sample = async (kind: string) => {
      using client = clientOf(hostOf('down'), hostOf(kind))
      const blob = { registry: 'a.test', repository: 'app', digest: digestOf('app') }
      return await client.sampleBlob(blob, { maxBytes: 1_000, maxMs: kind === 'stalled' ? 100 : 60_000 })
    }
    const samples = await Promise.all(['gateway', 'huge', 'stalled', 'basic', 'portal', 'none'].map(sample))
    assert.deepEqual(
      samples.map((one) => one?.bytes),
      [manifestOf('app').length, 1_000, 3, undefined, undefined, undefined],
    )
    assert.ok(seen.every(({ url, headers }) => url.pathname === '/token' || headers.range === 'bytes=0-999'))
  })

  it('replaces a connection that the host has just closed', async () => {
    using client = clientOf(host())
    await client.probeAccess('a.test', 'open/app', '1')
    servers[0]?.closeIdleConnections()
    assert.equal(await client.probeAccess('a.test', 'open/app', '1'), 'given')
  })

  it('names the registry in a request to its mirror', async () => {
    assert.equal(await probe([host()], 'needs-ns/app', digestOf('app')), 'missing')
    assert.equal(await probe([{ ...host(), namespace: 'a.test' }], 'needs-ns/app', digestOf('app')), 'given')
  })

  it('needs only one responding host', async () => {
    assert.equal(await probe([{ url: `${down}/v2` }, host()], 'open/app', '1'), 'given')
    assert.equal(await probe([{ url: `${down}/v2` }], 'open/app', '1'), 'unknown')
  })

  it('reports the status of the API root, and 401 for a login page', async () => {
    const roots = [`${down}/v2`, `${front}/ingress/v2`, `${front}/login/v2`]
    using client = clientOf(...roots.map((url) => ({ url })))
    assert.deepEqual(
      (await client.findOpenHost('a.test')).map(({ status }) => status),
      ['ECONNREFUSED', 404, 401],
    )
  })

  it('reads a manifest from an object store without sending it the token', async () => {
    assert.equal(await probe([host()], 'token/stored', '1'), 'given')
    assert.deepEqual([seen.at(-1)?.origin, seen.at(-1)?.headers.authorization], [back, undefined])
  })

  it('leaves no connection open after it is closed', async () => {
    for (const server of servers)
      await eventually(
        () => new Promise((resolve) => server.getConnections((_, count) => resolve(count === 0))),
      )
  })
})
