import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { describe, it, mock } from 'node:test'
import type { Availability } from '../../../lib/adapters/upstream/host-response.ts'
import {
  createUpstreamReach,
  type UpstreamReachOptions,
} from '../../../lib/adapters/upstream/upstream-reach.ts'
import { retryTimings } from '../../../lib/base/core/retry-timings.ts'
import { eventually } from '../../support/eventually.ts'
import { fakeDigest, recordingLog, recordingMetrics } from '../../support/fake-cluster.ts'

describe('upstream reachability', () => {
  function setUp(
    answers: Record<string, string | undefined>,
    client: Partial<UpstreamReachOptions['client']> = {},
  ) {
    let nowMs = 0
    const probes: string[] = []
    async function probe(name: string): Promise<Availability> {
      probes.push(name)
      const problem = answers[name]
      if (!(name in answers)) return { state: 'no-upstream' }
      return problem === undefined ? { state: 'up' } : { state: 'down', problem }
    }
    const reach = createUpstreamReach({
      client: {
        probeRegistry: probe,
        events: new EventEmitter(),
        recheckEndpoints() {},
        downloadFailed: async () => ({ isFailing: false }),
        limits: { of: () => undefined, registries: () => [] },
        recheckTag: () => new Promise(() => {}),
        checkTag: async () => ({ state: 'no-upstream' }),
        ...client,
      },
      isReachableByDefault: true,
      clock: { monotonicMs: () => nowMs, wallMs: () => nowMs },
      log: recordingLog(),
      metrics: recordingMetrics(),
    })
    return { reach, probes, answers, pass: (ms: number) => (nowMs += ms) }
  }

  it('shares one probe among concurrent callers, and caches the result briefly', async () => {
    const { reach, probes, answers, pass } = setUp({ 'a.io': 'down' })
    const all = await Promise.all(Array.from({ length: 50 }, () => reach.isReachable('a.io')))
    assert.deepEqual([new Set(all), probes.length], [new Set([false]), 1])
    assert.deepEqual(reach.unreachable(), [{ registry: 'a.io', problem: 'down' }])
    answers['a.io'] = undefined
    assert.equal(await reach.isReachable('a.io'), false)
    pass(2_000)
    assert.equal(await reach.isReachable('a.io'), true)
    assert.deepEqual(reach.unreachable(), [])
  })

  it('reports a registry that fails only for Starling apart from outages, until it responds', async () => {
    const checkTag = async () => ({ state: 'undecided', problem: 'no DNS', lacksRoute: true }) as const
    const { reach, answers, pass } = setUp({ 'a.io': 'no DNS' }, { checkTag })
    await reach.isReachable('a.io')
    await reach.checkTag({ registry: 'a.io', repository: 'app', tag: '1' })
    assert.deepEqual(reach.unreachable(), [])
    assert.partialDeepStrictEqual(reach.health.list(), [
      { registry: 'a.io', state: 'containerd-only', reason: 'no DNS' },
    ])
    answers['a.io'] = undefined
    pass(2_000)
    await reach.isReachable('a.io')
    assert.equal(reach.health.list()[0]?.state, 'up')
  })

  const name = { registry: 'a.io', repository: 'app', tag: '1' }
  const checkTag = async () => ({ state: 'down', problem: '503' }) as const

  it("reports a tag's failure although the API root responds", async () => {
    const { reach } = setUp({ 'a.io': undefined }, { checkTag })
    await reach.checkTag(name)
    assert.equal(await reach.isReachable('a.io'), true)
    assert.deepEqual(reach.unreachable(), [{ registry: 'a.io', problem: '503' }])
  })

  it('ends the outage of one repository when the registry serves another', async () => {
    const events: UpstreamReachOptions['client']['events'] = new EventEmitter()
    const { reach } = setUp({}, { events, checkTag })
    await reach.checkTag(name)
    for (const isServed of [false, true]) {
      events.emit('response', 'a.io', isServed)
      assert.equal(reach.unreachable().length, isServed ? 0 : 1)
    }
  })

  it("reports a hint's failure only for a silent registry that was up recently", async () => {
    for (const wasUp of [false, true])
      for (const isSilent of [false, true]) {
        const checkTag = async () =>
          ({ state: 'down', problem: 'down', ...(isSilent && { isSilent }) }) as const
        const { reach } = setUp({ 'a.io': undefined }, { checkTag })
        if (wasUp) await reach.isReachable('a.io')
        await reach.checkTag({ registry: 'a.io', repository: 'app', tag: '1' }, { hint: true })
        assert.equal(reach.unreachable().length, Number(wasUp && isSilent))
      }
  })

  it('tests a registry once for its failed downloads, and only if no host has responded to their repetition', async () => {
    const part = { ...name, digest: fakeDigest('layer'), isManifest: false }
    for (const [isFailing, result, tests, outages] of [
      [false, checkTag, 0, 0],
      [true, async () => ({ state: 'missing', hasCredentials: false }) as const, 1, 0],
      [true, checkTag, 1, 1],
    ] as const) {
      const recheckTag = mock.fn<UpstreamReachOptions['client']['recheckTag']>(result)
      const { reach } = setUp({}, { downloadFailed: async () => ({ isFailing }), recheckTag })
      await Promise.all(['1', '2', undefined].map((tag) => reach.downloadFailed(part, tag)))
      assert.deepEqual([recheckTag.mock.callCount(), reach.unreachable().length], [tests, outages])
    }
  })

  it('repeats one download for the layers of a pull by digest', async () => {
    const downloadFailed = mock.fn(async () => ({ isFailing: false }))
    const { reach } = setUp({}, { downloadFailed })
    for (const layer of ['a', 'b'])
      await reach.downloadFailed({ ...name, digest: fakeDigest(layer), isManifest: false }, undefined)
    assert.equal(downloadFailed.mock.callCount(), 1)
  })

  it('never takes unknown hosts for an outage', async () => {
    const unknown = async () => ({ state: 'hosts-unknown' }) as const
    const { reach } = setUp({}, { probeRegistry: unknown })
    assert.deepEqual(
      [await reach.isReachable('a.io'), await reach.responds('a.io'), reach.unreachable()],
      [true, undefined, []],
    )
  })

  it('expires a problem that has not been checked recently', async () => {
    const { reach, pass } = setUp({ 'a.io': 'down' })
    await reach.isReachable('a.io')
    pass(60_000)
    assert.deepEqual(reach.unreachable(), [])
  })

  it('probes after a miss only when a client retries the same path later', async () => {
    const { reach, probes, pass } = setUp({ 'a.io': 'down' })
    reach.missed('a.io', '/v2/app/manifests/1')
    reach.missed('a.io', '/v2/app/manifests/1')
    reach.missed('a.io', '/v2/app/manifests/2')
    pass(retryTimings.backOffMs)
    reach.missed('a.io', '/v2/app/manifests/3')
    assert.equal(probes.length, 0)
    reach.missed('a.io', '/v2/app/manifests/1')
    await eventually(() => reach.unreachable().length === 1)
    pass(retryTimings.backOffMs)
    reach.missed('a.io', '/v2/app/manifests/1')
    assert.equal(probes.length, 1)
  })

  it('reports no problem for a registry without upstream endpoints', async () => {
    const { reach } = setUp({})
    assert.equal(await reach.isReachable('a.io'), false)
    assert.deepEqual(reach.unreachable(), [])
  })
})
