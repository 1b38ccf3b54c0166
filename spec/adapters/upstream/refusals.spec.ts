import assert from 'node:assert/strict'
import { it } from 'node:test'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { RegistryPages } from '../../../lib/mirror/tags/registry-pages.ts'
import { elapse } from '../../support/elapse.ts'
import { digest, forPull, hangs, name, type Respond, serves, setUp, status } from './checked-hosts.ts'
import { json, sends, token, withApiHeader, withTokens } from './responders.ts'

const text = sends(200, 'text/plain')
const forbids = sends(403, json, '{"message":"Forbidden"}')
const toLogin: Respond = (response, request) =>
  request.url === '/login'
    ? status(401)(response, request)
    : response.writeHead(302, { location: '/login' }).end()

for (const [title, hosts, isWithdrawn, more] of [
  ["a registry's 404", [status(404)], true],
  ["a registry's 401 for an anonymous token", [withTokens(token, status(401))], true],
  ["a token service's 403", [withTokens(sends(403, json, '{"errors":[{"code":"DENIED"}]}'), serves)], true],
  ["a gateway's 403 in JSON", [forbids], true],
  ["a gateway's 403 in front of the token service", [withTokens(forbids, serves)], true],
  ['a maintenance page', [sends(200, 'text/html')], false],
  ["a token service's maintenance page", [withTokens(sends(200, 'text/html'), serves)], false],
  ["a firewall's 403", [sends(403, 'text/html')], false],
  ["a page with a registry's header", [withApiHeader(sends(403, 'text/html'))], false],
  ["plain text with a registry's header", [withApiHeader(sends(404, 'text/plain'))], false],
  ['a redirect to a login', [toLogin], false],
  ['a 400', [status(400)], false],
  ["a cache's 401 before a failing registry", [status(401), status(503)], false],
  ["a cache's 401 before a working registry", [status(401), serves], false],
  ['the 404 of a cache without a fallback', [status(404)], false, { namespace: name.registry }],
] as const)
  it(`${title} ${isWithdrawn ? 'withdraws' : 'does not withdraw'} an image`, async (t) => {
    const { client } = await setUp(t, hosts, more)
    const { denial } = await client.probeImage({ ...name, reference: name.tag }, { held: [] })
    assert.equal(denial !== undefined, isWithdrawn)
  })

for (const [title, hosts, denial, more] of [
  ["a registry's 451 behind a failing cache", [status(503), status(451)], 'blocked'],
  ["a registry's 401 behind a cache that lacks the image", [status(404), status(401)], 'refused'],
  ["a registry's 410", [status(410)], 'deleted'],
  ["a registry's 401 behind a failing cache", [status(503), status(401)], 'refused'],
  ['the 401 of a cache without a fallback', [status(401)], 'refused', { namespace: name.registry }],
  ['the 412 of a cache without a fallback', [status(412)], 'blocked', { namespace: name.registry }],
  ["a gateway's 412 in JSON", [sends(412, json, '{"message":"no"}')], undefined],
  ["a proxy's 451 page", [withApiHeader(sends(451, 'text/html'))], undefined],
  ["a registry's 429", [status(429)], undefined],
  ["a token service's 503", [withTokens(status(503), serves)], undefined],
  ["a token service's 404", [withTokens(sends(404, json, '{"message":"no route"}'), serves)], undefined],
] as const)
  it(`${title} ${denial ? `shows that an image is ${denial}` : 'is no denial of an image'}`, async (t) => {
    const { client, check } = await setUp(t, hosts, more)
    assert.equal((await client.probeImage({ ...name, reference: digest }, { held: [] })).denial, denial)
    const result = await check({})
    assert.deepEqual(
      ['isBlocked' in result, 'isDenied' in result],
      [denial === 'blocked', denial === 'refused'],
    )
  })

for (const [code, denial] of [
  [401, 'refused'],
  [412, 'blocked'],
] as const)
  it(`a plain-HTTP registry's ${code} counts, although its HTTPS address follows and fails`, async (t) => {
    const { client, check, hosts, containerd } = await setUp(t, [status(code)])
    hosts.push({ url: hosts[0]!.url.replace('http:', 'https:') })
    containerd.push('responded', 'responded')
    assert.equal((await client.probeImage({ ...name, reference: digest }, { held: [] })).denial, denial)
    for (const options of [{}, forPull])
      assert.equal('isBlocked' in (await check(options)), denial === 'blocked')
  })

it("a cache's block does not count if the registry serves the image, even if the node has credentials for the cache", async (t) => {
  const { client, check, hosts } = await setUp(t, [status(412), serves])
  hosts[0] = { ...hosts[0]!, namespace: name.registry, hasCredentials: true }
  assert.equal((await client.probeImage({ ...name, reference: digest }, { held: [] })).denial, undefined)
  assert.equal('isBlocked' in (await check({})), false)
})

for (const [title, hosts, outcome, expected] of [
  ['plain text', [text], 'page', true],
  ['a 204', [status(204)], 'page', true],
  ['plain text behind a cache that lacks the tag', [status(404), text], 'page', true],
  ['plain text that only Starling gets', [text], 'responded', false],
  ['plain text without a probe', [text], 'unknown', false],
  ['plain text for an anonymous token', [withTokens(token, text)], 'page', false],
  ['plain text behind a cache that needs credentials', [status(401), text], 'page', false],
] as const)
  it(`${title} ${expected ? 'counts' : 'does not count'} as containerd's page`, async (t) => {
    const { check, containerd } = await setUp(t, hosts)
    containerd.push(outcome, outcome)
    const pages = new RegistryPages(() => false, systemClock)
    for (let pull = 0; pull < 2; pull++) assert.equal(pages.checked(name.registry, await check()), expected)
  })

for (const [title, registry, hasLogin] of [
  ['a Basic challenge', status(401), true],
  ['a 403 for an anonymous token', withTokens(token, status(403)), true],
  ['a 404 for an anonymous token', withTokens(token, status(404)), true],
  ['a quota for an anonymous token', withTokens(token, status(429)), true],
  ['a 403 without a challenge', status(403), undefined],
  ['a 503', status(503), undefined],
  ['a 503 of the token service', withTokens(status(503), serves), undefined],
  ['a 503 after the login', withTokens(token, status(503)), undefined],
] as const)
  it(`${title} ${hasLogin ? 'may depend on credentials, and hides' : 'is the same for all, and reveals'} a web site behind it`, async (t) => {
    assert.equal((await (await setUp(t, [registry])).check({})).hasLogin, hasLogin)
    const { check, containerd } = await setUp(t, [registry, sends(200, 'text/html')])
    containerd.push('failed', 'page')
    const result = await check({ ...forPull, stopsAtLogin: true, findsPages: true })
    assert.equal('isPageProbed' in result, !hasLogin)
  })

it('waits for a slow registry before the web site behind it counts', async (t) => {
  const results = [status(503), serves].map(async (respond) => {
    const slow: Respond = (...exchange) =>
      void elapse(1_200, "the registry's latency").then(() => respond(...exchange))
    const { check, containerd } = await setUp(t, [slow, sends(200, 'text/html')])
    containerd.push('failed', 'page')
    return check()
  })
  assert.partialDeepStrictEqual(await Promise.all(results), [{ isPageProbed: true }, { state: 'served' }])
})

it('a web site proves no outage of a registry that responds to containerd, but not to Starling', async (t) => {
  const resets: Respond = (response) => void response.destroy()
  const cases = [
    [hangs, 'responded', true],
    [hangs, 'unknown', true],
    [withTokens(hangs, serves), 'responded', true],
    [resets, 'responded', true],
    [hangs, undefined, undefined],
    [resets, 'failed', undefined],
  ] as const
  const results = cases.map(async ([registry, outcome]) => {
    const { check, containerd } = await setUp(t, [registry, sends(200, 'text/html')])
    if (outcome !== undefined) containerd.push(outcome)
    const result = await check({ ...forPull, stopsAtLogin: true, findsPages: true })
    assert.ok('page' in result)
    return result.hasLogin
  })
  assert.deepEqual(
    await Promise.all(results),
    cases.map(([, , hasLogin]) => hasLogin),
  )
})

it("keeps a registry's page in mind while other checks stop at its login", async (t) => {
  const site = await setUp(t, [withTokens(token, status(429)), sends(200, 'text/html')])
  const [withPage, atLogin] = [await site.check({}), await site.check({ stopsAtLogin: true })]
  const served = await (await setUp(t, [withTokens(token, serves)])).check({})
  const pages = new RegistryPages(() => true, systemClock)
  assert.deepEqual(
    [withPage, atLogin, withPage, served, withPage].map((check) => pages.checked(name.registry, check)),
    [false, false, true, false, false],
  )
})
