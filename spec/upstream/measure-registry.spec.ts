import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { describe, it, type TestContext } from 'node:test'
import fc from 'fast-check'
import type { RegistryProbe } from '../../lib/core/lookup.ts'
import { systemClock } from '../../lib/system/clock.ts'
import { measureRegistry, sampleRate } from '../../lib/upstream/measure-registry.ts'
import { eventually } from '../support/eventually.ts'
import { fakeDigest } from '../support/fake-cluster.ts'

const [kib, mib] = [2 ** 10, 2 ** 20]
const margin = 4
const probe: RegistryProbe = {
  ...{ registry: 'registry.test', repository: 'team/app', digest: fakeDigest('layer') },
  ...{ sizeBytes: 64 * mib, bytesPerSecond: 1000, budgetBytes: 512 * kib },
}

async function listen(context: TestContext, listener: RequestListener) {
  const server = createServer(listener)
  context.after(() => server.close().closeAllConnections())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** Serves ranges of the blob. Its clock advances by the time that they would take at `bytesPerSecond`. */
function blobStore(bytesPerSecond = 100 * mib) {
  const seen = { bytes: 0, nowMs: 0, tokens: new Set<string | undefined>() }
  const serve: RequestListener = ({ headers }, response) => {
    const length = Number(/^bytes=0-(\d+)$/.exec(headers.range ?? '')?.[1]) + 1
    seen.bytes += length
    seen.nowMs += 1 + (length * 1000) / bytesPerSecond
    seen.tokens.add(headers.authorization)
    response.writeHead(206, { 'content-length': length }).end(Buffer.alloc(length))
  }
  return { seen, serve, clock: { ...systemClock, monotonicMs: () => seen.nowMs } }
}

/** Requires an anonymous token before it calls `next`. */
const withToken =
  (next: RequestListener): RequestListener =>
  (request, response) => {
    const challenge = `Bearer realm="http://${request.headers.host}/token"`
    if (request.url?.startsWith('/token')) response.end('{"token":"anonymous"}')
    else if (request.headers.authorization === 'Bearer anonymous') next(request, response)
    else response.writeHead(401, { 'www-authenticate': challenge }).end()
  }

const responding =
  (status: number, headers = {}): RequestListener =>
  (_, response) =>
    void response.writeHead(status, headers).end()

function measure(origins: readonly string[], more: Partial<RegistryProbe> = {}, clock = systemClock) {
  const hosts = origins.map((origin) => ({ url: `${origin}/v2` }))
  return measureRegistry(hosts, { ...probe, ...more }, { clock, margin })
}

describe('measuring a registry', () => {
  it('uses an anonymous token for every range, and stops soon after the rate is shown', async (context) => {
    const { seen, serve, clock } = blobStore()
    const result = await measure(
      [await listen(context, withToken(serve))],
      { bytesPerSecond: 10 * mib },
      clock,
    )
    assert.deepEqual(
      [result.access, result.isSustained, [...seen.tokens]],
      ['serves', true, ['Bearer anonymous']],
    )
    assert.ok(
      result.bytesPerSecond >= 10 * mib && result.bytesPerSecond <= 100 * mib,
      `${result.bytesPerSecond} B/s`,
    )
    assert.ok(seen.bytes <= 2 * mib, `${seen.bytes} bytes`)
  })

  it('follows a redirect to an object store, which never gets the token', async (context) => {
    const { seen, serve, clock } = blobStore()
    const location = `${await listen(context, serve)}/bucket/layer?signature=1`
    const result = await measure([await listen(context, withToken(responding(307, { location })))], {}, clock)
    assert.deepEqual([result.access, result.isSustained, [...seen.tokens]], ['serves', true, [undefined]])
  })

  const blocked: readonly [string, RequestListener][] = [
    ['a firewall resets the connection', ({ socket }) => socket.resetAndDestroy()],
    ['a filtering proxy responds 403', responding(403)],
  ]
  for (const [says, listener] of blocked) {
    it(`does not rely on a registry that redirects to an object store where ${says}`, async (context) => {
      const location = `${await listen(context, listener)}/bucket/layer`
      assert.equal((await measure([await listen(context, responding(307, { location }))])).access, 'absent')
    })
  }

  for (const [status, access] of [
    [401, 'denied'],
    [403, 'denied'],
    [404, 'absent'],
    [429, 'absent'],
    [503, 'absent'],
  ] as const) {
    it(`reports status ${status} as ${access}`, async (context) => {
      const result = await measure([await listen(context, responding(status))])
      assert.deepEqual([result.access, result.bytesPerSecond, result.isSustained], [access, 0, false])
    })
  }

  it('does not download the blob from a host that ignores ranges', async (context) => {
    const seen = { requests: 0, isClosed: false }
    const origin = await listen(context, (_, response) => {
      seen.requests++
      response.once('close', () => Object.assign(seen, { isClosed: true }))
      response.writeHead(200, { 'content-length': 64 * mib }).write('the beginning')
    })
    const { access, bytesPerSecond } = await measure([origin])
    assert.deepEqual([access, bytesPerSecond, seen.requests], ['denied', 0, 1])
    await eventually(() => seen.isClosed)
  })

  it('continues with the next host, and reads one byte if only access is in question', async (context) => {
    const { seen, serve } = blobStore()
    const origins = [await listen(context, responding(404)), await listen(context, serve)]
    assert.deepEqual([(await measure(origins, { bytesPerSecond: 0 })).access, seen.bytes], ['serves', 1])
  })

  it('costs a slow link only a few small ranges', async (context) => {
    const { seen, serve, clock } = blobStore(125_000)
    const result = await measure([await listen(context, serve)], { bytesPerSecond: 500_000 }, clock)
    assert.deepEqual([result.access, result.isSustained], ['serves', false])
    assert.ok(
      result.bytesPerSecond > 100_000 && result.bytesPerSecond <= 125_000,
      `${result.bytesPerSecond} B/s`,
    )
    assert.ok(seen.bytes <= 64 * kib, `${seen.bytes} bytes`)
  })
})

describe('sampling a rate', () => {
  /** A link whose token bucket lets `burstBytes` pass without delay. */
  function link(bytesPerSecond: number, roundTripMs: number, burstBytes = 0) {
    let tokens = burstBytes
    return async (lengthBytes: number) => {
      const delayedBytes = Math.max(0, lengthBytes - tokens)
      tokens = Math.max(0, tokens - lengthBytes)
      return roundTripMs + (delayedBytes * 1000) / bytesPerSecond
    }
  }

  it('does not take a burst for a rate', async () => {
    const sizes = fc.integer({ min: 1, max: 26 }).map((exponent) => 2 ** exponent)
    const rates = fc.integer({ min: 10_000, max: 10 * mib })
    const property = fc.asyncProperty(
      rates,
      fc.nat(256 * kib),
      sizes,
      async (rate, burstBytes, sizeBytes) => {
        const asked = { ...probe, sizeBytes, bytesPerSecond: margin * rate }
        // A much smaller blob cannot use up the burst within the limit on requests.
        fc.pre(16 * sizeBytes > 2 * burstBytes)
        return !(await sampleRate(asked, margin, link(rate, 1, burstBytes))).isSustained
      },
    )
    await fc.assert(property, { seed: 1, numRuns: 300 })
  })

  it('finds a fast registry behind a long round trip', async () => {
    for (const roundTripMs of [1, 30, 150]) {
      const asked = { ...probe, bytesPerSecond: mib }
      assert.ok(
        (await sampleRate(asked, margin, link(50 * mib, roundTripMs))).isSustained,
        `${roundTripMs} ms`,
      )
    }
  })
})
