import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PodFacts } from '../../../lib/base/core/pods.ts'
import { fc } from '../../support/fast-check.ts'
import { createNode, name, refused, secrets } from './kubelet-model.ts'

describe('under a rate limit', () => {
  const limited = { listsPods: true, isLimited: true }

  it('a pod without pull secrets waits for no back-off, unless a pod with secrets waits too', async () => {
    const { state, attempt, factsOf } = createNode(limited)
    state.others = [factsOf('pod', 'anonymous', false)]
    assert.deepEqual([await attempt(false), await attempt(false)], ['cluster', 'cluster'])
    state.others.push(factsOf('other', 'team', false))
    assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
  })

  for (const policy of [{ pullPolicy: 'Always' }, {}])
    it(`with the policy ${Object.values(policy)[0] ?? 'unknown'}, only a node's first pod without secrets waits for its retry`, async () => {
      const { state, attempt, factsOf } = createNode(limited)
      function pull(pauseMs: number, namespace: string, hasFailed: boolean, isAccepted = false) {
        const images = [{ name: 'r.test/app:1', isAwaited: true, hasFailed, ...policy }]
        state.nowMs += pauseMs
        state.others = [{ ...factsOf('pod', 'anonymous', hasFailed), namespace, images }]
        return attempt(isAccepted)
      }
      assert.deepEqual(
        [await pull(0, 'a', false), await pull(12_000, 'a', true, true)],
        [undefined, 'registry'],
      )
      assert.deepEqual(
        [await pull(60_000, 'a', false), await pull(12_000, 'a', true)],
        [undefined, 'cluster'],
      )
      assert.deepEqual(
        [await pull(59_000, 'b', false), await pull(60_000, 'b', false)],
        ['cluster', undefined],
      )
    })

  it("a pod without pull secrets tries its node's credentials if the registry refuses for another reason", async () => {
    const { state, attempt, factsOf } = createNode({ listsPods: true })
    state.others = [factsOf('pod', 'anonymous', false)]
    assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
  })

  it('only the first pod with a set of secrets waits, until a minute passes without a limited pull', async () => {
    const { state, start } = createNode(limited)
    const after = (pauseMs: number) => start({ atMs: state.nowMs + pauseMs, credentials: secrets(2) })
    const results = [await after(0), await after(0), await after(55_000), await after(55_000)]
    assert.deepEqual(results.flat(), ['cluster 1', 'cluster 0', 'cluster 0', 'cluster 0'])
    assert.deepEqual(await after(60_000), ['cluster 1'])
  })

  it('later pods still try each secret that the first pod has tried, without a back-off', async () => {
    for (const tried of [2, 3]) {
      const { state, attempt, factsOf } = createNode(limited)
      async function pull(hasFailed: boolean, credentials: readonly boolean[], pauseMs = 10_000) {
        state.nowMs += pauseMs
        state.others = [{ ...factsOf('pod', 'team', hasFailed), pullSecrets: ['a', 'b', 'c'] }]
        let source: string | undefined
        for (const isAccepted of credentials) source ??= await attempt(isAccepted)
        return source
      }
      const [none, last] = [secrets(tried), secrets(tried - 1, true)]
      assert.deepEqual([await pull(false, none), await pull(true, none)], [undefined, 'cluster'])
      for (const pauseMs of [0, 40_000, 40_000])
        assert.deepEqual(
          [await pull(false, none, pauseMs), await pull(false, last, 0), await pull(false, last, 0)],
          ['cluster', 'registry', 'registry'],
        )
    }
  })

  it("a pod without pull secrets tries its node's credentials if the limit does not apply to its image", async () => {
    const { state, attempt, factsOf } = createNode(limited)
    Object.assign(state, { check: refused, others: [factsOf('pod', 'anonymous', false)] })
    assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
  })

  it('a limit that has ended unnoticed skips no credentials', async () => {
    const { state, attempt, start, factsOf } = createNode(limited)
    await start({ atMs: 0, credentials: secrets(1) })
    Object.assign(state, { hasRecovered: true, others: [factsOf('next', 'false', false)] })
    assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
  })

  it("a pod's further containers wait no longer, whatever their images", async () => {
    const { state, attempts, start, factsOf } = createNode(limited)
    await start({ atMs: 0, credentials: secrets(1) })
    for (const registry of ['r.test', 'other.test']) {
      const images = [{ name: `${registry}/init:1`, isAwaited: true }]
      state.others = [{ ...factsOf('0', 'false', false), images }]
      const hasTriedAll = await attempts.hasTriedAll({ registry, repository: 'init', reference: '1' })
      assert.equal(hasTriedAll, registry === name.registry)
    }
  })

  it('secrets are tried again as soon as the limit has ended', async () => {
    const { state, attempt, start, factsOf } = createNode(limited)
    await start({ atMs: 0, credentials: secrets(1) })
    Object.assign(state, { isLimited: false, others: [factsOf('next', 'false', false)] })
    assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
  })

  it('a refusal before the limit does not count for it', async () => {
    const { state, attempt, start, factsOf } = createNode({ listsPods: true })
    await start({ atMs: 0, credentials: secrets(1) })
    Object.assign(state, { isLimited: true, check: { state: 'down', problem: '', hasLogin: true } })
    state.others = [factsOf('next', 'false', false)]
    assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
  })

  it("every pod with a working secret gets the registry's build, between pods without one", () =>
    fc.assert(
      fc.property(
        fc.array(fc.tuple(fc.nat(60_000), fc.nat(4), fc.boolean()), { minLength: 1, maxLength: 8 }),
        fc.integer({ min: 1, max: 3_000 }),
        async (starts, tryMs) => {
          // The pods start one after another, because a request does not show which of several waiting pods it is for.
          const { state, start } = createNode({ ...limited, tryMs })
          for (const [pauseMs, count, works] of starts) {
            const [result] = await start({ atMs: state.nowMs + pauseMs, credentials: secrets(count, works) })
            assert.match(result ?? '', works ? /^registry 0$/ : /^cluster [01]$/)
          }
        },
      ),
    ))

  it("a running pod's secrets are tried when it restarts a container", async () => {
    const { state, attempt, factsOf } = createNode(limited)
    const images = [{ name: 'r.test/app:1', isAwaited: false, runsIn: 'main' }]
    state.others = [{ ...factsOf('pod', 'team', false), images }]
    assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
  })

  it('pods that are deleted at their first failure start after one back-off', async () => {
    for (const [isLimited, namespaces, expected] of [
      [true, ['ci'], 'cluster'],
      [false, ['ci'], undefined],
      [true, ['ci', 'other'], undefined],
    ] as const) {
      const { state, attempt, factsOf } = createNode({ listsPods: true, isLimited })
      state.others = namespaces.map((namespace) => factsOf(namespace, namespace, false))
      assert.equal(await attempt(false), undefined)
      state.others = [factsOf('next', 'ci', false)]
      state.nowMs += 10_000
      assert.equal(await attempt(false), expected)
    }
  })
})

describe('under a rate limit, with several waiting pods', () => {
  function setUp() {
    const node = createNode({ listsPods: true, isLimited: true })
    const pod = (namespace: string, hasFailed = false) => ({
      ...node.factsOf(namespace, namespace, hasFailed),
      pullSecrets: namespace === 'anonymous' ? [] : ['a', 'b'],
    })
    async function pull(pauseMs: number, pods: PodFacts[], credentials: readonly boolean[]) {
      Object.assign(node.state, { nowMs: node.state.nowMs + pauseMs, others: pods })
      let source: string | undefined
      for (const isAccepted of credentials) source ??= await node.attempt(isAccepted)
      return source
    }
    return { ...node, pod, pull }
  }

  for (const namespaces of [['team'], ['team', 'other']])
    it(`a pod without secrets starts beside ${namespaces.length} that wait for something else, and its retry is not theirs`, async () => {
      const { pod, pull } = setUp()
      const idle = namespaces.map((namespace) => pod(namespace))
      assert.equal(await pull(0, [...idle, pod('anonymous')], secrets(1)), undefined)
      assert.equal(await pull(12_000, [...idle, pod('anonymous', true)], secrets(1)), 'cluster')
      assert.equal(await pull(200_000, [pod('team')], secrets(1, true)), 'registry')
    })

  it("a second replica's pull does not lower the number of secrets that later pods try", async () => {
    const { pod, pull } = setUp()
    const replicas = [pod('team', true), pod('team')]
    assert.equal(await pull(0, [pod('team')], secrets(2)), undefined)
    for (const pauseMs of [12_000, 3_000]) assert.equal(await pull(pauseMs, replicas, secrets(2)), 'cluster')
    assert.equal(await pull(200_000, [pod('team')], secrets(1, true)), 'registry')
  })

  it("the first secrets of concurrent pulls do not count as one pod's first and second", async () => {
    const { state, attempts, pod, pull } = setUp()
    await pull(0, [pod('team')], secrets(2))
    assert.equal(await pull(12_000, [pod('team', true)], secrets(2)), 'cluster')
    Object.assign(state, { nowMs: state.nowMs + 60_000, others: [pod('team'), pod('team')] })
    for (const entry of ['first', 'first', 'second', 'second'] as const) {
      state.nowMs += 20
      const lookUp = async () => ({ found: entry === 'second' && (await attempts.hasTriedAll(name)) })
      assert.equal((await attempts.observe(name, entry, lookUp)).found, false)
    }
  })
})

for (const [title, options, intervalsMs] of [
  ['under a rate limit', { listsPods: true, isLimited: true }, [0, 1_000, 3_600_000]],
  ['on a standalone host under a rate limit', { isStandalone: true, isLimited: true }, [0, 3_600_000]],
  ['on a standalone host after a refusal', { isStandalone: true }, [3_600_000]],
  ['after a refusal', { listsPods: true }, [0, 300, 1_000, 2_000, 4_000, 14_000]],
  ['without the list of pods', { tryMs: 20 }, [0, 50, 300, 1_000, 2_000, 4_000, 14_000]],
] as const)
  it(`a client that repeats its pull succeeds within 15 s ${title}`, async () => {
    for (const intervalMs of intervalsMs) {
      const { state, attempt } = createNode(options)
      while ((await attempt(false)) === undefined && state.nowMs < 60_000) state.nowMs += intervalMs
      assert.ok(state.nowMs < 15_000, `${state.nowMs} ms at intervals of ${intervalMs} ms`)
    }
  })

for (const [title, pullSecrets, isLimited, hasRecovered, expected] of [
  [
    'with several secrets tries the next one after the end of a limit',
    ['a', 'b'],
    true,
    true,
    [undefined, 1],
  ],
  [
    "with several secrets gets the cluster's build while the limit lasts",
    ['a', 'b'],
    true,
    false,
    ['cluster', 1],
  ],
  ['with one secret needs no confirmation of the limit', ['a'], true, true, ['cluster', 0]],
  ['that was refused needs no confirmation of a limit', ['a', 'b'], false, true, ['cluster', 0]],
] as const)
  it(`the retry of a pod ${title}`, async () => {
    const { state, attempt, factsOf } = createNode({ listsPods: true, isLimited })
    state.others = [{ ...factsOf('pod', 'team', false), pullSecrets }]
    assert.equal(await attempt(false), undefined)
    const others = [{ ...factsOf('pod', 'team', true), pullSecrets }]
    Object.assign(state, { nowMs: state.nowMs + 12_000, hasRecovered, others })
    assert.deepEqual([await attempt(false), state.rechecks], expected)
  })

it('a restarting pod without pull secrets is not taken for a client that repeats its pull', async () => {
  const { state, attempt, factsOf } = createNode({ listsPods: true, tryMs: 4_000 })
  const images = [{ name: 'r.test/app:1', isAwaited: false, runsIn: 'main' }]
  state.others = [{ ...factsOf('pod', 'anonymous', false), images }]
  const results = [await attempt(false), await attempt(false), await attempt(true)]
  assert.deepEqual(results, [undefined, undefined, 'registry'])
})

it('under a rate limit, a pod without pull secrets waits for no confirmation of the limit', async () => {
  const { state, attempt, factsOf } = createNode({ listsPods: true, isLimited: true })
  Object.assign(state, { hasRecovered: true, others: [factsOf('pod', 'anonymous', false)] })
  assert.equal(await attempt(false), 'cluster')
})

it('under a rate limit, a running pod with secrets does not delay a waiting one without', async () => {
  const { state, attempt, factsOf } = createNode({ listsPods: true, isLimited: true })
  const images = [{ name: 'r.test/app:1', isAwaited: false, runsIn: 'main' }]
  state.others = [{ ...factsOf('running', 'team', false), images }, factsOf('pod', 'anonymous', false)]
  state.running = [{ uid: 'running', name: 'main' }]
  assert.equal(await attempt(false), 'cluster')
})

for (const isLimited of [true, false])
  it(`a pod that still appears to run tries all its secrets at a slow registry${isLimited ? ' with a rate limit' : ''}`, async () => {
    const { state, attempt, factsOf } = createNode({ listsPods: true, isLimited, tryMs: 4_000 })
    state.others = [
      {
        ...factsOf('pod', 'team', false),
        images: [{ name: 'r.test/app:1', isAwaited: false, runsIn: 'main' }],
      },
    ]
    const results = [await attempt(false), await attempt(false), await attempt(true)]
    assert.deepEqual(results, [undefined, undefined, 'registry'])
  })
