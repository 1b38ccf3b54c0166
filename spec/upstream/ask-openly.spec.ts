import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { after, before, beforeEach, describe, it } from 'node:test'
import { parseDigest } from '../../lib/core/digest.ts'
import { mediaTypes } from '../../lib/core/media-types.ts'
import { requestAnonymously } from '../../lib/upstream/anonymous-request.ts'
import { manifestStatus, pingRegistry, probeAnyAnonymously } from '../../lib/upstream/ask-openly.ts'
import { eventually } from '../support/eventually.ts'

const address = `127.${10 + (process.pid % 200)}.247.1`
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
    response.writeHead(status, fields).end(body)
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
    ['manifests/1', `manifests/${digestOf(image)}`].includes(rest)
      ? send(200, fields, manifestOf(image))
      : send(404)
  const withToken = (refuse: () => unknown) => {
    if (headers.authorization !== `Bearer ${origin}|repository:${kind}/${name}:pull`) return refuse()
    if (rest.startsWith('blobs/')) return redirect(`${back}/bucket`)
    return name === 'closed' ? send(401) : serve('app')
  }
  const token = () => `${origin}|${url.searchParams.get('scope')}`
  const routes: Record<string, () => unknown> = {
    '/token': () => send(url.searchParams.has('service') ? 200 : 400, {}, JSON.stringify({ token: token() })),
    '/oauth': () => send(200, {}, JSON.stringify({ token: '', access_token: token() })),
    '/login': () => send(200, page, '<h1>Sign in</h1>'),
    '/login/v2/': () => redirect('/login'),
    '/null': () => send(200, {}, 'null'),
    '/broken': () => send(503),
    '/bucket': () => send(206, {}, `${headers.range}`),
    open: () => serve('app'),
    basic: () => send(401, { 'www-authenticate': 'Basic realm="r"' }),
    busy: () => send(429),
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
    empty: () => send(200),
    'no-content': () => send(204),
    huge: () => send(200, {}, manifestOf('x'.repeat(5 * 2 ** 20))),
    placeholder: () => send(200, fieldsOf('other'), manifestOf('other')),
    other: () => serve('other'),
    alias: () => redirect(`/v2/other/${name}/${rest}`),
  }
  return (routes[kind ?? url.pathname] ?? (() => send(404)))()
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
          assert.equal(await probeAnyAnonymously([host()], `${kind}/app`, reference, held), expected)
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
      assert.equal(await probeAnyAnonymously([host()], `${kind}/closed`, '1'), 'refused')
  })

  it('downloads no manifest from a registry that reports its digest', async () => {
    await probeAnyAnonymously([host()], 'token/app', '1', held)
    assert.deepEqual(
      seen.map(({ method, url }) => `${method} ${url.pathname}`),
      ['HEAD /v2/token/app/manifests/1', 'GET /token', 'HEAD /v2/token/app/manifests/1'],
    )
  })

  it('accepts a tag that was pushed again, unless another host may be the source of the held image', async () => {
    assert.equal(await probeAnyAnonymously([host()], 'other/app', '1', held), 'given')
    const closed = { ...host(), rewrite: () => 'basic/app' }
    assert.equal(await probeAnyAnonymously([host(), closed], 'other/app', '1', held), 'refused')
    assert.equal(await probeAnyAnonymously([host(), closed], 'open/app', '1', held), 'given')
  })

  it('names the registry in a request to its mirror', async () => {
    assert.equal(await manifestStatus(host(), 'needs-ns/app', digestOf('app')), 404)
    assert.equal(
      await manifestStatus({ ...host(), namespace: 'a.test' }, 'needs-ns/app', digestOf('app')),
      200,
    )
  })

  it('needs only one responding host', async () => {
    assert.equal(await probeAnyAnonymously([{ url: `${down}/v2` }, host()], 'open/app', '1'), 'given')
    assert.equal(await probeAnyAnonymously([{ url: `${down}/v2` }], 'open/app', '1'), 'unknown')
  })

  it('reports the status of the API root, and 401 for a login page', async () => {
    const roots = [`${down}/v2`, `${front}/v2`, `${front}/login/v2`]
    assert.deepEqual(await Promise.all(roots.map((url) => pingRegistry({ url }))), ['ECONNREFUSED', 404, 401])
  })

  it('reads a blob range from an object store without sending it the token', async () => {
    const response = await requestAnonymously(host(), {
      ...{ repository: 'token/app', method: 'GET', path: `blobs/${digestOf('app')}` },
      ...{ headers: { range: 'bytes=0-9' }, signal: AbortSignal.timeout(10_000) },
    })
    assert.deepEqual([response.statusCode, await text(response)], [206, 'bytes=0-9'])
    assert.deepEqual([seen.at(-1)?.origin, seen.at(-1)?.headers.authorization], [back, undefined])
  })

  it('leaves no connection open', async () => {
    for (const server of servers)
      await eventually(
        () => new Promise((resolve) => server.getConnections((_, count) => resolve(count === 0))),
      )
  })
})
