import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { sourcePolicy } from '../../../../lib/mirror/routing/ranking/policy.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'
import { idOf, megabyte, type NodeOptions, type Pull, pullingNode, unlimited } from './pulling-node.ts'

/** 2 Mbit/s. The default registry is 400 times faster. */
const slow = megabyte / 4
/** A much slower peer may cost only seconds. */
const soonMs = 8000

async function assertResult(options: NodeOptions, pull: Pull, expected: string) {
  const node = pullingNode(options)
  const { result, afterMs } = await node.pull('holder', pull)
  assert.equal(result, expected, `after ${afterMs} ms`)
  if (expected !== 'stayed') assert.ok(afterMs <= soonMs, `after ${afterMs} ms`)
  return node
}

describe('a holder is left for the registry', () => {
  const cases: readonly [string, Pull][] = [
    ['at a small fraction of its rate', { rate: slow }],
    ['while it trickles data', { rate: 1000 }],
    ['far below its upload limit', { rate: slow, load: { peers: 1, limitBytesPerSecond: 200 * megabyte } }],
  ]
  for (const [says, pull] of cases) it(says, async () => void (await assertResult({}, pull, 'left')))

  it('soon after it slows down, however fast it was before', async () => {
    const rate = (elapsedMs: number) => (elapsedMs <= 10_000 ? 50 * megabyte : slow)
    const { result, afterMs } = await pullingNode().pull('holder', { rate, sizeBytes: 600 * megabyte })
    assert.ok(
      result === 'left' && afterMs > 10_000 && afterMs <= 10_000 + soonMs,
      `${result} after ${afterMs} ms`,
    )
  })

  it("without sending another image's layer there, which the registry may lack", async () => {
    const { pull, state } = pullingNode({ queuedRepository: 'team/imported' })
    assert.deepEqual([(await pull('holder', { rate: slow })).result, state.trials], ['left', 0])
  })

  it('by the resume and later layers too, until its penalty ends', async () => {
    const { state, sourceOf, causeOf, wait } = await assertResult(
      { holders: ['holder'] },
      { rate: slow },
      'left',
    )
    assert.equal(causeOf('holder'), 'slower-than-registry')
    assert.deepEqual([await sourceOf('layer'), await sourceOf('second')], ['registry', 'registry'])
    state.holders = ['holder', 'parent']
    assert.equal(await sourceOf('shared'), 'parent (holder)')
    state.holders = ['holder']
    await wait(sourcePolicy.maxPenaltyMs)
    assert.equal(await sourceOf('third'), 'holder')
  })

  it('if thirty small layers each take a second, unless it has an upload limit', async () => {
    for (const [limitBytesPerSecond, isLeft] of [
      [unlimited, true],
      [20_000, false],
    ] as const) {
      const node = pullingNode()
      const pull = { rate: 20_000, sizeBytes: 20_000, load: { peers: 1, limitBytesPerSecond } }
      let layers = 0
      while (layers < 30 && (await node.pull('holder', { ...pull, blob: `${layers}` })).result === 'stayed')
        layers++
      assert.ok(isLeft ? layers <= 10 : layers === 30, `${layers} layers`)
    }
  })
})

describe('a holder is kept', () => {
  const cases: readonly [string, NodeOptions, Pull][] = [
    ['if the registry is slower', { registryRate: 0.375 * megabyte }, { rate: 1.5 * megabyte }],
    ['if the registry is only a little faster', { registryRate: 1.5 * slow }, { rate: slow }],
    [
      'if the registry needs credentials and has never been measured',
      { access: 'denied' },
      { rate: 1.5 * megabyte, sizeBytes: 13 * megabyte },
    ],
    ['if the registry is reachable but its object store is not', { access: 'absent' }, { rate: slow }],
    [
      'if it has imported the image, and the registry needs credentials',
      { access: 'denied', isImported: true },
      { rate: slow },
    ],
    ['if the embedded mirror would use it too', { hasEmbeddedMirror: true }, { rate: slow }],
    ['if the store could not measure a trial', { seesDownloads: false }, { rate: slow }],
    ['in an air gap', { access: 'absent', isReachable: false }, { rate: 1000 }],
    ['on a metered link', { isMetered: true }, { rate: 1000 }],
    ['if the pull is almost finished', {}, { rate: slow, sizeBytes: 3 * slow }],
    [
      'through one slow second',
      {},
      {
        rate: (elapsedMs) => (elapsedMs > 2000 && elapsedMs <= 3000 ? 0 : 90 * megabyte),
        sizeBytes: 900 * megabyte,
      },
    ],
    ['if the client is the bottleneck', {}, { rate: 90 * megabyte, waitingShare: 0.01 }],
    [
      'if its upload limit explains its rate',
      {},
      { rate: slow, load: { peers: 4, limitBytesPerSecond: slow } },
    ],
    [
      'if it serves many peers',
      { registryRate: 10 * megabyte },
      { rate: slow, load: { peers: 40, limitBytesPerSecond: unlimited } },
    ],
    [
      'if many peers have joined since its response began',
      { registryRate: 10 * megabyte },
      { rate: slow, laterLoad: { peers: 40, limitBytesPerSecond: unlimited } },
    ],
  ]
  for (const [says, options, pull] of cases) {
    it(says, async () => {
      const { causeOf, sourceOf } = await assertResult(options, pull, 'stayed')
      assert.deepEqual([causeOf('holder'), await sourceOf('next')], [undefined, 'holder'])
    })
  }

  it('without a trial on a metered link, and with a small one on a slow uplink', async () => {
    const metered = await assertResult({ isMetered: true }, { rate: slow }, 'stayed')
    assert.equal(metered.state.trials, 0)
    const { state } = await assertResult(
      { registryRate: slow },
      { rate: slow, sizeBytes: 15 * megabyte },
      'stayed',
    )
    assert.ok(state.trials > 0 && state.trialBytes < 0.03 * 15 * megabyte, `${state.trialBytes} bytes`)
  })
})

describe('the decision', () => {
  for (const [registryRate, expected] of [
    [2 * megabyte, 'stayed'],
    [20 * megabyte, 'left'],
  ] as const) {
    it(`is "${expected}" however the reports are split between workers`, async () => {
      for (const streams of [1, 2, 8])
        await assertResult({ registryRate }, { rate: megabyte, streams }, expected)
    })

    it(`is "${expected}" on a network and with an image that are scaled together`, async () => {
      for (const scale of [1 / 50, 5]) {
        const pull = { rate: scale * megabyte, sizeBytes: scale * 100 * megabyte }
        await assertResult({ registryRate: scale * registryRate }, pull, expected)
      }
    })
  }
})

describe('a registry that needs credentials', () => {
  for (const [registryRate, expected] of [
    [slow, 'stayed'],
    [10 * megabyte, 'left'],
  ] as const) {
    it(`is judged by containerd's own downloads at ${registryRate} B/s, and not by blobs from peers`, async () => {
      const { state, sourceOf, store, wait, pull } = pullingNode({ access: 'denied' })
      await sourceOf('from a peer')
      store('from a peer')
      state.holders = []
      for (const layer of ['a', 'b', 'c']) await sourceOf(layer)
      await wait((30 * megabyte * 1000) / registryRate)
      for (const layer of ['a', 'b', 'c']) store(layer)
      state.holders = ['holder']
      assert.equal((await pull('holder', { rate: slow })).result, expected)
    })
  }

  it('replaces a holder that loses most of its rate, until the rest of that blob shows it to be slower', async () => {
    const { sourceOf, store, wait, pull } = pullingNode({ access: 'denied' })
    const degrading = {
      rate: (elapsedMs: number) => (elapsedMs < 2000 ? 50 * slow : slow),
      sizeBytes: 1000 * slow,
    }
    const first = await pull('holder', degrading)
    assert.deepEqual([first.result, first.afterMs < 10_000], ['left', true])
    assert.equal(await sourceOf('layer', degrading.sizeBytes), 'registry')
    await wait(1_000_000)
    store('layer', degrading.sizeBytes)
    assert.equal((await pull('holder', { ...degrading, blob: 'next' })).result, 'stayed')
  })
})

describe('a pull that was sent to the registry', () => {
  it('returns to the registry after it was cancelled', async () => {
    const { sourceOf, wait } = await assertResult({}, { rate: 1000 }, 'left')
    assert.equal(await sourceOf('layer'), 'registry')
    await wait(5000)
    assert.equal(await sourceOf('layer'), 'registry')
  })

  for (const [isStored, source] of [
    [false, 'holder'],
    [true, 'registry'],
  ] as const) {
    it(`is retried at the ${source} if the blob ${isStored ? 'arrived' : 'did not arrive and no probe is possible'}`, async () => {
      const { sourceOf, wait, report, store } = pullingNode({ access: 'denied' })
      for (let time = 0; time < 2; time++) report('holder', 'stalled', 2000)
      assert.equal(await sourceOf('layer'), 'registry')
      if (isStored) store('layer')
      await wait(5000)
      assert.equal(await sourceOf('layer'), source)
    })
  }
})

describe('among several holders', () => {
  const airGap = { access: 'absent', isReachable: false } as const

  for (const [otherRate, expected] of [
    [2 * slow, 'stayed'],
    [100 * slow, 'other'],
  ] as const) {
    it(`a transfer ${expected === 'stayed' ? 'stays despite a similar' : 'moves to a much faster'} one`, async () => {
      const node = pullingNode({ ...airGap, holders: ['holder', 'other'] })
      node.state.holders = ['other']
      await node.pull('other', { blob: 'earlier', rate: otherRate, sizeBytes: 4 * otherRate })
      await node.wait(2000)
      node.state.holders = ['holder', 'other']
      const { result } = await node.pull('holder', { rate: slow })
      assert.deepEqual(
        [result, node.causeOf('holder')],
        [expected, expected === 'stayed' ? undefined : 'slower-than-peer'],
      )
    })
  }

  it('a transfer tries an unmeasured one once, and does not oscillate', async () => {
    const node = await assertResult({ ...airGap, holders: ['holder', 'other'] }, { rate: slow }, 'other')
    assert.equal((await node.pull('other', { rate: slow })).result, 'stayed')
    assert.deepEqual([node.causeOf('holder'), node.causeOf('other')], [undefined, undefined])
  })

  it('a transfer tries further ones without a registry, until the pull is late', async () => {
    const node = pullingNode({ ...airGap, holders: [...'abcdefghij'] })
    const tried = []
    for (let next = 'a'; next !== 'stayed'; next = (await node.pull(next, { rate: slow })).result)
      tried.push(next)
    assert.deepEqual([tried.length, new Set(tried).size], [4, 4])
  })

  it('a transfer measures the registry before it tries a third one', async () => {
    const node = pullingNode({ holders: [...'abc'] })
    const second = (await node.pull('a', { rate: slow })).result
    await node.pull(second, { rate: slow })
    assert.equal(node.causeOf(second), 'slower-than-registry')
  })

  it('a transfer does not try another zone without evidence, or any holder on a metered link', async () => {
    await assertResult({ ...airGap, holders: ['holder', 'far'] }, { rate: slow }, 'stayed')
    await assertResult({ isMetered: true, holders: ['holder', 'other'] }, { rate: slow }, 'stayed')
  })
})

describe('a node that downloads a layer of the pull from the registry itself', () => {
  /** The trials beside that download, after an earlier pull has used all three slots. */
  async function trialsWith(streams: number, hasNewTransfer = false): Promise<number> {
    const { pull, selector, state, beginPull, wait } = pullingNode()
    await pull('holder', { rate: 100 * megabyte, streams: 3, blob: 'earlier' })
    await wait(sourcePolicy.queueAgeMs)
    await beginPull()
    const own = { registry: 'registry.test', repository: 'team/app', digest: fakeDigest('own') }
    selector.sources.own.started(own, {}, state.nowMs)
    if (hasNewTransfer) selector.started(idOf('holder'))
    await pull('holder', { rate: slow, streams })
    return state.trials
  }

  it('needs no trial while that download has a slot', async () => {
    assert.equal(await trialsWith(2), 0)
  })

  it('runs a trial if slow transfers keep that download in the queue', async () => {
    assert.notEqual(await trialsWith(3), 0)
  })

  it('counts the slot of a transfer that has not reported its progress yet', async () => {
    assert.notEqual(await trialsWith(2, true), 0)
  })
})
