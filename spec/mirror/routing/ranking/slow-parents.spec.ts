import assert from 'node:assert/strict'
import { test } from 'node:test'
import { unknownParent } from '../../../../lib/mirror/flights/planner/role-health.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'
import { client } from '../../flights/planner/claimant-support.ts'
import { idOf, megabyte, type NodeOptions, type Pull, pullingNode } from './pulling-node.ts'

const slow = megabyte / 4
const soonMs = 10_000
const complete = () => ({ state: 'done', offset: 0, quietMs: 0 }) as const

/** A leader whose containerd downloads at `rate` and writes in steps of 1 MiB. Its follower receives each step immediately. */
function leaderAt(rate: number): Pull {
  const stepMs = (2 ** 20 * 1000) / rate
  const offsetAt = (elapsedMs: number) => Math.floor(elapsedMs / stepMs) * 2 ** 20
  return {
    rate: (elapsedMs) => 2 * (offsetAt(elapsedMs) - offsetAt(Math.max(0, elapsedMs - 500))),
    status: (elapsedMs) => ({
      state: 'open',
      offset: offsetAt(elapsedMs),
      quietMs: 1 + (elapsedMs % stepMs),
    }),
  }
}

const cases: readonly [string, NodeOptions, Pull, 'stayed' | 'left'][] = [
  ['leaves a parent at 2 Mbit/s for a fast registry', {}, { rate: slow, status: complete }, 'left'],
  [
    'stays with a parent at 2 Mbit/s if the registry is no faster',
    { registryRate: slow },
    { rate: slow, status: complete },
    'stayed',
  ],
  [
    'stays with a parent whose upload limit explains its rate',
    {},
    { rate: slow, status: complete, load: { peers: 2, limitBytesPerSecond: slow } },
    'stayed',
  ],
  [
    'stays with a slow parent on a metered link',
    { isMetered: true },
    { rate: 1000, status: complete },
    'stayed',
  ],
  ['leaves a parent whose data never arrives', { access: 'absent' }, { rate: 0, status: complete }, 'left'],
  ['leaves a leader that is much slower than the registry', {}, leaderAt(36_000), 'left'],
  // Fourteen layers share 4 Mbit/s, so each step takes 29 s.
  ['stays with a leader that shares a slow uplink', { registryRate: 36_000 }, leaderAt(36_000), 'stayed'],
]

for (const [says, options, pull, expected] of cases) {
  test(`a follower ${says}`, async () => {
    const node = pullingNode({ holders: [], ...options })
    const { result, afterMs } = await node.pull('parent', pull)
    assert.equal(result, expected, `after ${afterMs} ms`)
    if (expected === 'left') assert.ok(afterMs <= soonMs, `after ${afterMs} ms`)
    else assert.equal(node.causeOf('parent'), undefined)
  })
}

for (const [rate, expected] of [
  [slow, 'holder'],
  [50 * megabyte, 'stayed'],
] as const) {
  test(`a follower at ${rate} B/s ${expected === 'stayed' ? 'stays despite' : 'moves to'} a complete copy`, async () => {
    const node = pullingNode({ access: 'absent' })
    await node.pull('holder', { blob: 'earlier', rate: 50 * megabyte })
    await node.wait(2000)
    assert.equal(
      (await node.pull('parent', { rate, status: complete, sizeBytes: 500 * megabyte })).result,
      expected,
    )
  })
}

test('a follower on a metered link waits 20 s for an unresponsive parent', async () => {
  const pull = { rate: 0, status: () => undefined }
  assert.deepEqual(await pullingNode({ holders: [], isMetered: true }).pull('parent', pull), {
    result: 'left',
    afterMs: 20_000,
  })
})

test('a follower leaves a parent that has delayed another transfer', async () => {
  const { pull, selector } = pullingNode({ holders: [] })
  const meanwhile = (elapsedMs: number) => elapsedMs === 1000 && selector.unresponsive(idOf('parent'))
  assert.deepEqual(await pull('parent', { ...leaderAt(slow), meanwhile }), { result: 'left', afterMs: 1000 })
})

test('a follower leaves a parent whose data never arrives, although its other downloads are fast', async () => {
  const { pull, selector, causeOf, state } = pullingNode({ holders: [] })
  const meanwhile = () => selector.sources.received(8 * megabyte, 500, state.nowMs)
  const { result, afterMs } = await pull('parent', { rate: 0, status: complete, meanwhile })
  assert.deepEqual([result, causeOf('parent')], ['left', 'unresponsive'])
  assert.ok(afterMs <= soonMs / 2, `after ${afterMs} ms`)
})

test('a transfer whose role has ended, for example in a reload, does not penalize its parent', async () => {
  const { selector, causeOf } = pullingNode()
  const blob = { registry: 'registry.test', repository: 'team/app', digest: fakeDigest('layer') }
  const progress = {
    ...blob,
    peerId: idOf('parent'),
    offset: 0,
    sizeBytes: undefined,
    bytes: 0,
    waitedMs: 500,
  }
  const { action } = await selector.progressed(
    { ...progress, isParent: true, ...client },
    { parent: unknownParent },
  )
  assert.deepEqual([action, causeOf('parent')], ['stay', undefined])
})

for (const takeoverMs of [0, 20_000]) {
  test(`a starved follower leaves a busy leader within ten seconds of its takeover at ${takeoverMs} ms`, async () => {
    const status = (elapsedMs: number) =>
      elapsedMs < takeoverMs
        ? ({ state: 'open', offset: 0, quietMs: 0 } as const)
        : ({ state: 'absent', offset: 0, quietMs: 1, activeMs: elapsedMs - takeoverMs } as const)
    const { result, afterMs } = await pullingNode({ holders: [] }).pull('parent', { rate: 0, status })
    const waitedMs = afterMs - takeoverMs
    assert.deepEqual([result, waitedMs >= 5000, waitedMs < soonMs], ['left', true, true], `${waitedMs} ms`)
  })
}

for (const [leaderRate, neededMb, expected] of [
  [20 * megabyte, 2000, ['stayed', undefined]],
  // The leader downloads far more than this node needs.
  [20 * megabyte, 100, ['left', 'slower-than-registry']],
  [megabyte / 10, 100, ['left', 'slower-than-registry']],
  [undefined, 100, ['left', 'slower-than-registry']],
] as const) {
  test(`a follower that needs ${neededMb} MB ${expected[0] === 'left' ? 'leaves' : 'keeps'} a busy leader that states ${leaderRate ?? 'no'} B/s for the image`, async () => {
    const { pull, causeOf } = pullingNode({ holders: [], registryRate: 20 * megabyte })
    const status = (activeMs: number) =>
      ({
        state: 'absent',
        offset: 0,
        quietMs: 1,
        activeMs,
        registryRate: 20 * megabyte,
        ...(leaderRate && { leaderRate }),
      }) as const
    const { result } = await pull('parent', { rate: 0, status, sizeBytes: neededMb * megabyte })
    assert.deepEqual([result, causeOf('parent')], expected)
  })
}

test("a follower needs no trial for a relay whose root another node's trial has found too slow", async () => {
  const { pull, beginPull, rates, state, causeOf } = pullingNode({ holders: ['root'] })
  state.holders = []
  await beginPull()
  const trial = { bytesPerSecond: megabyte, isMeasured: false, durationMs: 100, isFaster: true }
  rates.measured({ registry: 'registry.test', ...trial, against: idOf('root'), endMs: state.nowMs })
  const status = () =>
    ({ state: 'open', offset: 0, quietMs: 0, sourceRate: 1000, ancestors: [idOf('root')] }) as const
  const { result } = await pull('parent', { rate: 1000, status })
  assert.deepEqual(
    [result, causeOf('root'), causeOf('parent'), state.trials],
    ['left', 'slower-than-registry', undefined, 0],
  )
})

test('a follower moves to a holder that it has found fast, whatever excuse its parent has', async () => {
  const excuses = [
    { state: 'open', offset: 0, quietMs: 0 },
    { state: 'absent', offset: 0, quietMs: 1, activeMs: 0, isReplacement: true },
  ] as const
  for (const status of excuses)
    for (const [holderRate, expected] of [
      [50 * megabyte, 'holder'],
      [1000, 'stayed'],
    ] as const) {
      const { pull } = pullingNode({ access: 'absent' })
      await pull('holder', { rate: holderRate, blob: 'earlier', sizeBytes: 2 * holderRate, queued: [] })
      assert.equal((await pull('parent', { rate: 1000, status: () => status })).result, expected)
    }
})

test('a follower leaves a parent whose own source it skips', async () => {
  const { pull, selector, causeOf } = pullingNode()
  selector.unresponsive(idOf('holder'))
  const status = () => ({ state: 'open', offset: 0, quietMs: 0, ancestors: [idOf('holder')] }) as const
  assert.deepEqual(
    [(await pull('parent', { rate: 0, status })).result, causeOf('parent')],
    ['left', undefined],
  )
})

test('a follower leaves a slow leader no later if its large layers are queued than if they are running', async () => {
  const leader: Pull = {
    rate: 0,
    status: () => ({ state: 'absent', offset: 0, quietMs: 1, activeMs: 9000, leaderRate: 2 * megabyte }),
  }
  const follow = (runningBytes: number, queuedBytes: number) =>
    pullingNode({ holders: [] }).pull('parent', {
      ...leader,
      sizeBytes: runningBytes,
      queued: [megabyte, queuedBytes],
    })
  const running = await follow(50 * megabyte, megabyte)
  const queued = await follow(megabyte, 50 * megabyte)
  assert.deepEqual([running.result, queued.result], ['left', 'left'])
  assert.ok(queued.afterMs <= running.afterMs, `after ${queued.afterMs} ms`)
})
