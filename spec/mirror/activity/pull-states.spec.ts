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

  const other = { path: `/v2/team/app/blobs/${fakeDigest('other')}` }

  /** A download from the registry, which has grown once after each pause. */
  function downloading(...pausesMs: number[]) {
    const one = node()
    one.request(tag)
    one.request(declined)
    one.reach(0)
    for (const [index, pauseMs] of pausesMs.entries()) {
      one.clock.pass(pauseMs)
      one.reach(100 * (index + 1))
    }
    return one
  }

  it('once its download has paused for much longer than before', () => {
    for (const [pausesMs, limitMs] of [
      [[], 60_000],
      [[1_000, 1_000], 15_000],
      [[10_000, 1_000], 40_000],
      [[50_000], 60_000],
    ] as const) {
      const { pulls, waitsAfter } = downloading(...pausesMs)
      assert.deepEqual([waitsAfter(limitMs - 1_000), waitsAfter(1_100)], [[], listed], `${pausesMs}`)
      pulls.downloading([])
      assert.deepEqual(waitsAfter(60_000), [])
    }
  })

  it('until its download grows again, and not already when containerd resumes it', () => {
    const { request, reach, waitsAfter } = downloading(1_000)
    assert.deepEqual(waitsAfter(15_000), listed)
    request({ ...declined, offset: 150 })
    assert.deepEqual(waitsAfter(0), listed)
    reach(200)
    assert.deepEqual(waitsAfter(0), [])
  })

  it('but not at the start of a retry, or while the disk delays a complete download', () => {
    const [retried, complete] = [downloading(1_000), downloading(1_000)]
    retried.clock.pass(15_000)
    retried.request(declined)
    retried.reach(0)
    complete.reach(1000)
    assert.deepEqual([retried.waitsAfter(30_000), complete.waitsAfter(30_000)], [[], []])
  })

  it('but not while a peer sends another layer, or occupies the slot of a download that has not begun', () => {
    const { begin, waitsAfter } = downloading(1_000)
    for (const [bytes, expected] of [
      [1, []],
      [2, []],
      [2, listed],
    ] as const) {
      begin({ ...other, bytes })
      assert.deepEqual(waitsAfter(10_000), expected)
    }
    const queued = downloading()
    queued.begin(other)
    assert.deepEqual(queued.waitsAfter(120_000), [])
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

it('the log knows since when a repository has lost an image, by an event or by a listing', () => {
  const image = { namespace: 'k8s.io', name: 'registry.test/team/app:1', target: digest }
  const listing = (...images: (typeof image)[]) => ({ type: 'snapshot', images, blobs: [] }) as const
  for (const removal of [{ type: 'image-deleted', ...image } as const, listing()]) {
    const { clock, pulls } = node()
    for (const change of [listing(image), listing(image)]) pulls.stored(change)
    const nowMs = clock.wallMs()
    assert.equal(pulls.hasRemovedSince(name, nowMs), false)
    pulls.stored(removal)
    assert.equal(pulls.hasRemovedSince(name, nowMs), true)
    assert.equal(pulls.hasRemovedSince(name, nowMs + 1), false)
    assert.equal(pulls.hasRemovedSince({ ...name, repository: 'other' }, nowMs), false)
  }
})
