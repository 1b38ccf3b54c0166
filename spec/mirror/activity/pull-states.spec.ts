import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { RequestReport } from '../../../lib/base/core/lookup.ts'
import { OfferFilter } from '../../../lib/base/core/reference.ts'
import { hasResumed, waitingPulls } from '../../../lib/mirror/activity/pull-states.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { digest, observed, reportOf } from './observed-log.ts'

const name = { registry: 'registry.test', repository: 'team/app', reference: '1' }
const tag = { method: 'HEAD', path: '/v2/team/app/manifests/1', bytes: 0 }
const manifest = { path: `/v2/team/app/manifests/${fakeDigest('manifest')}` }
const declined = { status: 404, beforeRegistry: true } as const
const failed = { status: 424, afterRegistry: true } as const

function node({ isLocal = false, excluded = [] as RegExp[] } = {}) {
  const { clock, pulls } = observed()
  const report = (changes: Partial<RequestReport>) => {
    clock.pass(1)
    return reportOf({ startedAtMs: clock.wallMs(), durationMs: 0, ...changes })
  }
  return {
    clock,
    pulls,
    request: (changes: Partial<RequestReport>) => pulls.requested(report(changes)),
    begin: (changes: Partial<RequestReport>) => pulls.answering('1', [report({ running: 'a', ...changes })]),
    reach(reachedBytes: number) {
      clock.pass(1)
      pulls.downloading([{ digest, sizeBytes: 1000, reachedBytes }])
    },
    waitsAfter(ms: number) {
      clock.pass(ms)
      const filter = new OfferFilter({ excluded })
      return waitingPulls(pulls.pulls(), filter, () => isLocal, clock.wallMs()).map(({ image }) => image)
    },
  }
}

describe('a pull waits for its registry', () => {
  const listed = ['registry.test/team/app:1']

  it('while the mirror checks its tag, and then while containerd requests it', () => {
    const { clock, begin, request, waitsAfter } = node()
    begin({ ...tag, status: 0 })
    const startedAtMs = clock.wallMs()
    assert.deepEqual([waitsAfter(9_000), waitsAfter(1_000)], [[], listed])
    request({ ...tag, ...declined, running: 'a', startedAtMs, durationMs: 10_000 })
    assert.deepEqual([waitsAfter(0), waitsAfter(60_000), waitsAfter(10_000)], [listed, listed, []])
  })

  it('until it continues or fails', () => {
    for (const next of [manifest, { ...tag, ...failed }]) {
      const { request, waitsAfter } = node()
      request({ ...tag, ...declined })
      assert.deepEqual(waitsAfter(10_000), listed)
      request(next)
      assert.deepEqual(waitsAfter(10_000), [])
    }
  })

  it('but not if its end would cause no request, or if its name is excluded', () => {
    for (const [options, request] of [
      [{ isLocal: true }, declined],
      [{}, { status: 404 }],
      [{ excluded: [/app:1$/] }, declined],
    ] as const) {
      const one = node(options as object)
      one.request({ ...tag, ...request })
      assert.deepEqual(one.waitsAfter(10_000), [])
    }
  })

  it('while its download stalls, unless a peer serves another layer', () => {
    const { pulls, begin, request, reach, waitsAfter } = node()
    request(tag)
    request(declined)
    reach(100)
    assert.deepEqual([waitsAfter(59_000), waitsAfter(1_000)], [[], listed])
    reach(200)
    assert.deepEqual([waitsAfter(0), waitsAfter(60_000)], [[], listed])
    begin({ path: `/v2/team/app/blobs/${fakeDigest('other')}` })
    assert.deepEqual(waitsAfter(60_000), [])
    pulls.answering('1', [])
    pulls.downloading([])
    assert.deepEqual(waitsAfter(60_000), [])
  })
})

describe('a failed pull has resumed', () => {
  function afterFailure(...requests: Partial<RequestReport>[]) {
    const one = node()
    for (const request of requests) one.request(request)
    const failedMs = one.clock.wallMs()
    return { ...one, resumed: () => hasResumed(one.pulls.pulls(), name, failedMs) }
  }

  it('once it downloads, whether in a retry or at the final host', () => {
    for (const isRetry of [true, false]) {
      const { request, resumed } = afterFailure({ ...tag, ...failed })
      if (isRetry) request({ ...tag, ...declined })
      assert.equal(resumed(), false)
      request({ ...manifest, ...declined })
      assert.equal(resumed(), true)
    }
  })

  it('once the failed layer grows or arrives, and not because another layer is served', () => {
    const blob = { digest, sizeBytes: 1000, sources: [], children: undefined }
    for (const arrives of [true, false]) {
      const { pulls, request, reach, resumed } = afterFailure(tag, declined, { ...failed, offset: 100 })
      request({ path: `/v2/team/app/blobs/${fakeDigest('other')}` })
      reach(100)
      assert.equal(resumed(), false)
      if (arrives) pulls.stored({ type: 'blob-put', blob })
      else reach(200)
      assert.equal(resumed(), true)
    }
  })

  it('but not because another tag of its repository is pulled', () => {
    const { request, resumed } = afterFailure({ ...tag, ...failed })
    request({ ...tag, path: '/v2/team/app/manifests/2' })
    request(declined)
    assert.equal(resumed(), false)
  })
})
