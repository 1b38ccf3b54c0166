import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { digestOf, key } from '../flights/planner/support.ts'
import { type Layer, SlotCluster, type SlotOptions } from './flights/slots.ts'
import { seededRng, simulationSeed } from './random.ts'

const mib = 2 ** 20
const mbit = 125_000
const seed = simulationSeed(20_301_103)
const numRuns = Number(process.env.STARLING_SIM_RUNS ?? 30)
const base = { upstreamRate: 100 * mbit, linkRate: 200 * mbit, slots: 3, spreadMs: 5, seed }

function image(name: string, layers: number, sizeBytes: number, of = seed): Layer[] {
  const rng = seededRng(of)
  const weights = Array.from({ length: layers }, () => rng.next() ** 6)
  const sum = weights.reduce((a, b) => a + b)
  return weights.map((weight, index) => ({
    key: { registry: key.registry, digest: digestOf(`${name} ${index}`) },
    sizeBytes: 100 + Math.round((sizeBytes * weight) / sum),
  }))
}

function finish(cluster: SlotCluster): SlotCluster {
  cluster.run(600_000)
  assert.ok(cluster.isDone)
  assert.ok(cluster.mostEmptyResponses <= 2, 'a further empty response could fail the pull')
  return cluster
}

const rollouts = fc
  .record({
    seed: fc.nat(),
    nodes: fc.integer({ min: 2, max: 8 }),
    layers: fc.integer({ min: 1, max: 120 }),
    slots: fc.constantFrom(1, 3, 10),
    spreadMs: fc.constantFrom(0, 5, 200),
    lossRate: fc.constantFrom(0, 0.05),
    shape: fc.constantFrom('one image', 'opposite orders', 'shared base'),
  })
  .map(({ nodes, layers, shape, ...options }): SlotOptions & { [fc.toStringMethod](): string } => {
    const [a = [], b = [], c = []] = ['a', 'b', 'c'].map((name) =>
      image(name, layers, 12 * mib, options.seed),
    )
    const pulls = Array.from({ length: nodes }, (_, index) => {
      if (shape === 'one image') return a
      if (index % 2 === 0) return [...a, ...b]
      return shape === 'shared base' ? [...a, ...c] : [...b, ...a]
    })
    return {
      ...base,
      ...options,
      pulls,
      [fc.toStringMethod]: () => JSON.stringify({ nodes, layers, shape, ...options }),
    }
  })

test('the model deadlocks if requests are never requeued', () => {
  const [a, b] = [image('a', 10, mib), image('b', 10, mib)]
  const pulls = [
    [...a, ...b],
    [...b, ...a],
  ]
  assert.ok(finish(new SlotCluster({ ...base, pulls, requeues: false })).deadlockedMs > 1000)
})

test(`waits never form a cycle, for any number of layers and download slots (seed ${seed})`, () => {
  fc.assert(
    fc.property(rollouts, (options) => assert.equal(finish(new SlotCluster(options)).deadlockedMs, 0)),
    { seed, numRuns },
  )
})

test(`waits never form a cycle when a node is killed and its peers take over (seed ${seed})`, () => {
  fc.assert(
    fc.property(rollouts, fc.nat(1500), (options, atMs) => {
      const cluster = new SlotCluster(options)
      cluster.run(atMs)
      Object.assign(cluster.nodes[0] ?? {}, { fault: 'killed', knownDeadAtMs: atMs })
      assert.equal(finish(cluster).deadlockedMs, 0)
    }),
    { seed, numRuns },
  )
})

test("followers that two stewards make each other's parents separate within two seconds", () => {
  let cycles = 0
  for (let round = 0; round < 150; round++) {
    const pulls = Array(4).fill(image('a', 30, 18 * mib, round))
    const cluster = new SlotCluster({ ...base, pulls, seed: round, spreadMs: 100 })
    cluster.run(100 + 7 * round)
    // Until its death is known, the stand-ins of this steward assign parents on their own.
    Object.assign(cluster.nodes[0] ?? {}, { fault: 'killed', knownDeadAtMs: cluster.nowMs + 600 })
    const { longestFollowCycleMs } = finish(cluster)
    assert.ok(longestFollowCycleMs <= 2000, `round ${round}: ${longestFollowCycleMs} ms`)
    if (longestFollowCycleMs > 0) cycles++
  }
  assert.ok(cycles > 0, 'no round had a cycle')
})

for (const [sizeMib, layers] of [
  [200, 14],
  [1000, 30],
] as const) {
  test(`eight nodes take one copy of ${sizeMib} MiB in ${layers} layers from the registry`, () => {
    for (let round = 0; round < 6; round++) {
      const pulls = Array(8).fill(image('a', layers, sizeMib * mib, round))
      const cluster = finish(new SlotCluster({ ...base, pulls, seed: round, spreadMs: round * 10 }))
      const copies = cluster.upstreamBytes / (sizeMib * mib)
      const ratio = cluster.nowMs / 1000 / ((sizeMib * mib) / base.upstreamRate)
      assert.ok(
        copies <= 1.1 && ratio <= 1.5,
        `round ${round}: ${copies} copies, ${ratio} times the link limit`,
      )
    }
  })
}

for (const fault of ['paused', 'isolated', 'slow'] as const) {
  test(`a leader that is ${fault} delays its followers by less than ten seconds`, () => {
    const pulls = Array(4).fill(image('a', 20, 40 * mib))
    const options = { ...base, pulls, spreadMs: 400 }
    const cluster = new SlotCluster(options)
    cluster.run(1000)
    const leader = cluster.nodes.find(({ claimant }) =>
      claimant.roles.values().some(({ role }) => role === 'lead'),
    )
    assert.ok(leader)
    leader.fault = fault
    const delayMs = finish(cluster).nowMs - finish(new SlotCluster(options)).nowMs
    assert.ok(delayMs < 10_000, `${delayMs} ms`)
  })
}

test('a registry that starves every leader serves at most two copies', () => {
  const pulls = Array(8).fill(image('a', 2, 6 * mib))
  const { upstreamBytes } = finish(new SlotCluster({ ...base, pulls, upstreamRate: 2 * mbit }))
  assert.ok(upstreamBytes <= 2.01 * 6 * mib, `${upstreamBytes / 6 / mib} copies`)
})
