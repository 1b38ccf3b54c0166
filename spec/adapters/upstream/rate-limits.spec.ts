import assert from 'node:assert/strict'
import { describe, it, type TestContext } from 'node:test'
import { recheckMs } from '../../../lib/adapters/upstream/rate-limits.ts'
import { limitDoubtMs, limitExpiryMs } from '../../../lib/base/core/rate-limit.ts'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { eventually } from '../../support/eventually.ts'
import { digest, forPull, name, type Respond, serves, setUp, status } from './checked-hosts.ts'

const { registry, repository } = name
const blob = { registry, repository, digest }
const download = { repository, reference: digest, method: 'GET' } as const
/** No second entry follows, so the check is never paused. */
const lastPull = { pull: { hasSecondEntry: false } }

type Step = 'challenge' | 'token' | 'HEAD' | 'GET' | 'blob'
type Statuses = Partial<Record<Step, number>>

/** A registry with a token service. It responds to each step in `statuses` with that status. */
async function setUpRegistry(t: TestContext, statuses: Statuses, retryAfter?: string) {
  const respond: Respond = (response, request) => {
    const { url = '', method, headers } = request
    const content = url.includes('/blobs/') ? 'blob' : (method as Step)
    const step = url.startsWith('/token') ? 'token' : headers.authorization ? content : 'challenge'
    const code = url.includes('/private/') && step === 'HEAD' ? 403 : statuses[step]
    if (retryAfter) response.setHeader('retry-after', retryAfter)
    if (code !== undefined) return status(code)(response, request)
    if (step === 'token') return void response.end('{"token":"t"}')
    if (step === 'HEAD') return serves(response, request)
    if (step !== 'challenge') return void response.end('x')
    response.writeHead(401, { 'www-authenticate': `Bearer realm="http://${headers.host}/token"` }).end()
  }
  return setUp(t, [respond])
}

describe('the record of rate limits', () => {
  for (const [step, stage, hasLogin] of [
    ['challenge', 'manifests', undefined],
    ['token', 'token', true],
    ['HEAD', 'manifests', true],
  ] as const)
    it(`keeps one limit of the ${step} request until that request works`, async (t) => {
      const statuses: Statuses = { [step]: 429 }
      const { client, check, advance } = await setUpRegistry(t, statuses)
      const first = await check(lastPull)
      assert.deepEqual([first.state, first.hasLogin, first.limit?.stage], ['down', hasLogin, stage])
      assert.equal(first.limit?.isDownloadsOnly, undefined)
      advance(limitExpiryMs - 1_000)
      assert.deepEqual((await check(lastPull)).limit, first.limit)
      advance(limitExpiryMs - 1_000)
      assert.deepEqual(client.limits.of(registry), first.limit)
      delete statuses[step]
      assert.equal((await check(lastPull)).state, 'served')
      assert.equal(client.limits.of(registry), undefined)
    })

  it('forgets a limit that no request has met for five minutes', async (t) => {
    const { client, check, advance } = await setUpRegistry(t, { HEAD: 429 })
    const { limit } = await check()
    advance(limitExpiryMs)
    assert.equal(client.limits.of(registry), undefined)
    assert.notEqual((await check()).limit?.sinceMs, limit?.sinceMs)
  })

  it('does not take the refusal of another repository for the end of a limit', async (t) => {
    const { client, check } = await setUpRegistry(t, { HEAD: 429 })
    const { limit } = await check()
    assert.equal((await client.checkTag({ ...name, repository: 'private/app' }, lastPull)).state, 'refused')
    assert.deepEqual(client.limits.of(registry), limit)
  })

  it('takes neither a server error nor a challenge for the end of a limit behind the login', async (t) => {
    const statuses: Statuses = { HEAD: 429 }
    const { client, check } = await setUpRegistry(t, statuses)
    const { limit } = await check()
    statuses.HEAD = 503
    await check(lastPull)
    assert.equal((await check({ ...forPull, stopsAtLogin: true })).state, 'refused')
    assert.deepEqual(client.limits.of(registry), limit)
  })

  it('ends a limit when its own repository gets any other response of a working registry', async (t) => {
    const statuses: Statuses = { HEAD: 429 }
    const { client, check } = await setUpRegistry(t, statuses)
    await check()
    statuses.HEAD = 404
    await check(lastPull)
    assert.equal(client.limits.of(registry), undefined)
  })

  it("applies a token service's limit to tags, although a download has met it", async (t) => {
    const { client, check, requests } = await setUpRegistry(t, { token: 429 })
    await client.blobAccess(blob)
    requests.length = 0
    const { limit, hasLogin } = await check()
    assert.deepEqual(
      [limit?.stage, limit?.isDownloadsOnly, hasLogin, requests],
      ['token', undefined, true, []],
    )
  })

  it('checks tags under a limit on downloads, which a check does not end', async (t) => {
    const { client, check } = await setUpRegistry(t, { GET: 429, blob: 429 })
    const limit = () => [client.limits.of(registry)?.stage, client.limits.of(registry)?.isDownloadsOnly]
    await client.blobAccess(blob)
    assert.deepEqual(limit(), ['blobs', true])
    await client.requestManifest(registry, download)
    const result = await check()
    assert.deepEqual([result.state, result.limit], ['served', undefined])
    assert.deepEqual(limit(), ['manifests', true])
  })

  for (const [codes, isLimited] of [
    [[429, 200], false],
    [[429, 401], false],
    [[429, 503], true],
    [[404, 429], true],
    [[503, 429], true],
  ] as const)
    it(`finds ${isLimited ? 'a' : 'no'} limit if the hosts respond ${codes.join(' and ')}`, async (t) => {
      const { client, check } = await setUp(
        t,
        codes.map((code) => (code === 200 ? serves : status(code))),
      )
      const { limit } = await check({})
      assert.equal(limit !== undefined, isLimited)
      assert.deepEqual(client.limits.of(registry), limit)
    })
})

describe('during a rate limit', () => {
  const image = { registry, repository, reference: name.tag }

  for (const step of ['challenge', 'token', 'HEAD'] as const)
    it(`of the ${step} request, every kind of check returns the known result without a request`, async (t) => {
      const { client, check, requests } = await setUpRegistry(t, { [step]: 429 })
      const known = await check()
      await client.probeRegistry(registry)
      requests.length = 0
      for (const how of [forPull, {}, { hint: true, stopsAtLogin: true }, { ...forPull, stopsAtLogin: true }])
        assert.deepEqual(await check(how, 'other'), known)
      assert.deepEqual(await client.recheckTag(name), known)
      assert.equal((await client.probeImage(image, { held: [digest] })).cause, 'rate-limit')
      assert.equal((await client.requestManifest(registry, download))[0]?.status, 429)
      assert.equal((await client.probeRegistry(registry)).state, 'up')
      await client.checkOutage(image, 'brief')
      if (step === 'token') assert.equal(await client.openBlob(blob, 0), undefined)
      assert.deepEqual(requests, [])
    })

  it('a check without a second entry, and one that can select an old build, still reach the registry', async (t) => {
    const statuses: Statuses = { GET: 429, blob: 429, HEAD: 429 }
    const { client, check } = await setUpRegistry(t, statuses)
    await client.blobAccess(blob)
    await client.requestManifest(registry, download)
    await check()
    for (const step of ['GET', 'blob', 'HEAD'] as const) delete statuses[step]
    assert.equal((await client.blobAccess(blob)).access, 'absent')
    assert.equal((await client.blobAccess(blob, { ignoresPause: true })).access, 'serves')
    assert.notEqual(
      (await client.requestManifest(registry, { ...download, ignoresPause: true }))[0]?.status,
      429,
    )
    assert.equal((await check(lastPull)).state, 'served')
  })

  it('on manifests, blobs are still requested, and the recheck is no download', async (t) => {
    const { client, check, requests, advance } = await setUpRegistry(t, { HEAD: 429 })
    await check()
    assert.equal((await client.blobAccess(blob)).access, 'serves')
    await client.requestManifest(registry, download)
    await client.probeRegistry(registry)
    requests.length = 0
    advance(recheckMs.min)
    await client.limits.recheck(registry)
    assert.equal(requests.at(-1), `0 HEAD /v2/${repository}/manifests/${name.tag}`)
  })

  it('that only requests by digest have met, tags are still checked', async (t) => {
    const { client, check } = await setUp(t, [
      (response, request) => (request.url?.includes('sha256') ? status(429) : serves)(response, request),
    ])
    assert.equal((await client.probeImage({ ...image, reference: digest }, { held: [] })).cause, 'rate-limit')
    assert.equal((await check()).state, 'served')
  })

  it('a repository is not assumed to lack a login because another does', async (t) => {
    const statuses: Statuses = { challenge: 429, HEAD: 429 }
    const { client, check } = await setUpRegistry(t, statuses)
    assert.equal((await check()).hasLogin, undefined)
    delete statuses.challenge
    assert.equal((await client.checkTag({ ...name, repository: 'other' }, forPull)).hasLogin, true)
  })

  it('a pull behind a limited cache is left to containerd, whose repetition may get another build there', async (t) => {
    const { check, requests } = await setUp(t, [status(429), serves])
    for (const _ of [1, 2]) assert.partialDeepStrictEqual(await check(), { state: 'undecided', isLate: true })
    assert.equal((await check({})).state, 'served')
    assert.deepEqual(
      requests.map((line) => line[0]),
      ['0', '1', '1', '1'],
    )
  })

  for (const [retryAfter, expected] of [
    [undefined, [15, 30, 60, 120, 180, 240, 300, 360]],
    ['1', [15, 30, 60, 120, 180, 240, 300, 360]],
    ['soon', [15, 30, 60, 120, 180, 240, 300, 360]],
    ['90', [90, 180, 270, 360]],
    ['86400', [120, 240, 360]],
  ] as const)
    it(`rare rechecks keep it known, with Retry-After: ${retryAfter}`, async (t) => {
      t.mock.method(systemClock, 'monotonicMs', () => 0)
      const { client, check, requests, advance } = await setUpRegistry(t, { challenge: 429 }, retryAfter)
      const { limit } = await check()
      const seconds: number[] = []
      for (let second = 15; second <= 360; second += 15) {
        requests.length = 0
        advance(15_000)
        await client.limits.recheck(registry)
        seconds.push(...requests.map(() => second))
      }
      assert.deepEqual([seconds, client.limits.of(registry)], [expected, limit])
    })

  it('a removed host gets no recheck', async (t) => {
    const { client, check, requests, advance, hosts } = await setUpRegistry(t, { challenge: 429 })
    await check()
    hosts.length = 0
    advance(recheckMs.max)
    await client.limits.recheck(registry)
    assert.equal(requests.length, 1)
  })

  it("no request precedes a pull: a recheck only follows containerd's own failure", async (t) => {
    const statuses: Statuses = { HEAD: 429 }
    const { client, check, requests, advance } = await setUpRegistry(t, statuses)
    await check()
    delete statuses.HEAD
    requests.length = 0
    advance(recheckMs.max)
    await check()
    assert.deepEqual(requests, [])
    client.pullFailed(name)
    await eventually(() => client.limits.of(registry) === undefined)
    assert.equal((await check()).state, 'served')
  })

  it('a pull that does not fail ends the limit before its recheck is due, although another fails', async (t) => {
    const statuses: Statuses = { HEAD: 429 }
    const { client, check } = await setUpRegistry(t, statuses)
    await check({})
    delete statuses.HEAD
    client.limits.pullBegan(image)
    client.pullFailed({ ...name, repository: 'other' })
    await eventually(async () => (await check()).state === 'served', { timeoutMs: 10_000 })
    assert.equal(client.limits.of(registry), undefined)
  })

  for (const [before, now, expected] of [
    [{ HEAD: 429 }, {}, 'up'],
    [{ HEAD: 429 }, { HEAD: 503 }, 'down'],
    [{ token: 429 }, { token: 429 }, 'limited'],
  ] as const)
    it(`the check after a failed pull finds the registry ${expected} before a recheck is due`, async (t) => {
      const statuses: Statuses = { ...before }
      const { client, check, advance } = await setUpRegistry(t, statuses)
      await check({})
      Object.assign(statuses, { HEAD: undefined }, now)
      advance(1_000)
      assert.equal(await client.checkOutage(image, 'usual'), expected)
    })

  it('the check of a failed pull is paused until nothing has met the limit for a minute', async (t) => {
    const statuses: Statuses = { HEAD: 429 }
    const { check, advance } = await setUpRegistry(t, statuses, '120')
    await check()
    statuses.HEAD = 404
    advance(limitDoubtMs / 2)
    assert.equal((await check({ followsPull: true })).state, 'down')
    advance(limitDoubtMs / 2)
    assert.equal((await check({ followsPull: true })).state, 'missing')
  })

  it('the limit of one repository does not hide the refusal of another', async (t) => {
    const { client, check } = await setUpRegistry(t, { HEAD: 429 })
    const other = async () => (await client.checkTag({ ...name, repository: 'private/app' }, forPull)).state
    await check()
    assert.equal(await other(), 'refused')
  })

  it('a recheck that finds an outage ends the pause', async (t) => {
    const statuses: Statuses = { HEAD: 429 }
    const { client, check, advance } = await setUpRegistry(t, statuses)
    await check()
    statuses.HEAD = 503
    advance(recheckMs.min)
    await client.limits.recheck(registry)
    assert.deepEqual(
      [await client.checkOutage(image, 'usual'), client.limits.of(registry)],
      ['down', undefined],
    )
  })
})

describe('a limit ends the pull of containerd', () => {
  const unreachable: Respond = (response) => void response.destroy()

  for (const [probe, expected] of [
    ['failed', true],
    ['responded', false],
    ['unknown', false],
  ] as const)
    it(`${expected ? '' : 'not '}at a cache, if the probe of the unreachable registry behind it is ${probe}`, async (t) => {
      const { client, containerd, probes } = await setUp(t, [status(429), unreachable])
      containerd[1] = probe
      assert.equal(await client.checkOutage({ reference: name.tag, ...name }, 'usual'), 'limited')
      assert.deepEqual([await client.endsAtLimit(name), probes], [expected, [1]])
    })

  it('not at a registry without a limit', async (t) => {
    const { client, check } = await setUp(t, [serves])
    await check()
    assert.equal(await client.endsAtLimit(name), false)
  })

  it('without a probe, if only the other scheme of its host follows', async (t) => {
    const { client, hosts, probes } = await setUp(t, [unreachable, status(429)])
    hosts.push({ url: hosts[1]!.url.replace('http:', 'https:') })
    assert.equal(await client.endsAtLimit(name), false)
    assert.equal(await client.checkOutage({ reference: name.tag, ...name }, 'usual'), 'limited')
    assert.deepEqual([await client.endsAtLimit(name), probes], [true, []])
  })
})
