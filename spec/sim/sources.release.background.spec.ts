import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { isMeasuring } from '../support/limits.ts'
import { checkLimits } from './limit-check.ts'
import { assertSweep, consecutiveSeeds, longPullSeeds } from './misses.ts'
import { Cluster, type Outcome } from './rollout/cluster.ts'
import { type FaultRound, runFaultRound, slowMbit } from './rollout/fault-round.ts'
import { image, mbit, mib, type Network, network } from './rollout/network.ts'
import {
  type Case,
  hasCostlyTrials,
  lateness,
  lateSeconds,
  maxTrialCopies,
  oneCopy,
  randomCase,
  roundVerdict,
  runCase,
  scaled,
  trialVerdicts,
  withEffectiveFault,
} from './rollout/sweep.ts'
import './speed-ups.ts'

const seeds = consecutiveSeeds(3)
const unlimited = 10_000

type Limits = Partial<Record<Exclude<keyof Outcome, 'errors'>, number>>

function assertWithin(outcome: Outcome, limits: Limits): void {
  assert.deepEqual(checkLimits(outcome, limits), { errors: [], misses: [] })
}

const secondsFor = (sizeMib: number, rateMbit: number) => (1.25 * sizeMib * mib) / (rateMbit * mbit) + 2

/** The last node pulls an image that the others hold. */
function pullFromHolders(nodes: number, sizeMib: number, more: Partial<Network>, layerCount = 5) {
  const layers = image('a', layerCount, sizeMib * mib)
  const cluster = new Cluster(network(nodes, more)).hold([...Array(nodes - 1).keys()], layers)
  return { cluster: cluster.start(layers), layers }
}

const caseOf = ({ seed, isFaulty, maxNodes = 12 }: { seed: number; isFaulty: boolean; maxNodes?: number }) =>
  randomCase(seed, { maxNodes, isFaulty })

/** The rounds of a case, each with its exceeded limits and its lateness against the control. */
async function judge(one: Case) {
  const judged = []
  for (const round of await runCase(one))
    judged.push({ ...round, ...roundVerdict(one, round), late: await lateness(one, round) })
  return judged
}

type Judged = Awaited<ReturnType<typeof judge>>

const checkLateness = (rounds: Judged) => rounds.map((round) => checkLimits(round, { late: lateSeconds }))

/** Runs each seed's case once for all tests. */
function judgeOnce(of: (seed: number) => Case) {
  const judged = new Map<number, Judged>()
  return async (seed: number) => {
    const rounds = judged.get(seed) ?? (await judge(of(seed)))
    judged.set(seed, rounds)
    return rounds
  }
}

function testRollouts(name: string, seeds: number[], roundsOf: (seed: number) => Promise<Judged>): void {
  if (seeds.length === 0) return
  test(`${name} rarely miss their limits`, () => assertSweep(seeds, roundsOf))
  test(`${name} are rarely over 10 s late`, () =>
    assertSweep(seeds, async (seed) => checkLateness(await roundsOf(seed))))
}

for (const [duration, scale, maxNodes, sweepSeeds] of [
  ['15 to 40 s', 1, seeds.length > 100 ? 200 : 12, seeds],
  ['2 to 5 minutes', 8, 5, longPullSeeds],
] as const) {
  describe(`random rollouts of ${duration} on up to ${maxNodes} nodes`, () => {
    const healthyCase = (seed: number) => scaled(caseOf({ seed, isFaulty: false, maxNodes }), scale)
    const healthy = judgeOnce(healthyCase)
    testRollouts('without a fault', sweepSeeds, healthy)
    test(`without a fault rarely spend over ${maxTrialCopies} copies on trials`, () =>
      assertSweep(sweepSeeds, async (seed) => trialVerdicts(healthyCase(seed), await healthy(seed))))

    const faulty = judgeOnce((seed) =>
      withEffectiveFault(scaled(caseOf({ seed, isFaulty: true, maxNodes }), scale)),
    )
    testRollouts('with a fault', sweepSeeds, async (seed) => {
      const rounds = (await faulty(seed)).slice(-1)
      assert.ok(rounds[0]?.isHit, `seed ${seed}: the rollout has ended before its fault`)
      return rounds
    })
    // An odd seed begins with a healthy rollout, which would dilute the share of the faulty ones.
    const odd = sweepSeeds.filter((seed) => seed % 2 === 1)
    testRollouts('before a fault', odd, async (seed) => (await faulty(seed)).slice(0, -1))
  })
}

// docs/reference/benchmarks.md publishes these rates.
if (isMeasuring)
  for (const isFaulty of [false, true])
    test(`the published rollouts ${isFaulty ? 'with' : 'without'} a fault keep their rates`, () =>
      assertSweep(consecutiveSeeds(0, 200), async (seed) =>
        (await judge(caseOf({ seed, isFaulty, maxNodes: 8 })))
          .slice(isFaulty ? -1 : 0)
          .map((round) => checkLimits(round, { late: lateSeconds, registryCopies: oneCopy })),
      ))

describe('the known lateness does not grow', () => {
  const assertLateness = (one: Case) =>
    assertSweep([one.network.seed], async () => checkLateness(await judge(one)))
  const healthy = caseOf({ seed: 72_009, isFaulty: false, maxNodes: 5 })
  test('in a healthy rollout of 22 MiB', () => assertLateness(healthy))
  test('in the same rollout with five times the data', () => assertLateness(scaled(healthy, 5)))
  // This rollout needs too much CPU time for the gate.
  if (isMeasuring)
    test('after a trial has underestimated a distant registry', () =>
      assertLateness(caseOf({ seed: 60, isFaulty: true, maxNodes: 8 })))
})

test('a slow node that relays for a remote zone is bypassed without a usable registry', async () => {
  for (const { misses, late } of await judge(caseOf({ seed: 144, isFaulty: true })))
    assert.deepEqual([misses, late <= lateSeconds], [[], true])
})

test('peers at a round trip of 646 ms are not left during slow start', async () => {
  const [first, second] = await judge(caseOf({ seed: 46, isFaulty: false }))
  assert.ok(first && second)
  // A known miss: the holder's zone has no third node to test a link with, so it spends the only layer on a trial.
  await assertSweep([46], async () => first)
  assert.deepEqual(checkLimits(first, { late: lateSeconds, registryCopies: 1 }), { errors: [], misses: [] })
  assert.deepEqual([second.misses, second.late <= lateSeconds], [[], true])
})

for (const [cause, seed, maxNodes] of [
  ['its own full link for a slow holder', 2, 12],
  ['its own full link for a slow leader', 47, 8],
  ['a leader in slow start for a slow one, once it has recovered', 27, 8],
  ['the last stripe of a layer for all that remains of it', 185, 8],
  ["a rollout's share for trials for that of its own zone", 79, 8],
] as const) {
  test(`a node does not mistake ${cause}`, async () => {
    const one = randomCase(seed, { maxNodes, isFaulty: false })
    assert.deepEqual(await hasCostlyTrials(one, await runCase(one)), [false, false])
  })
}

describe('one copy', () => {
  for (const [nodes, nodeMbit, registryMbit, sizeMib] of [
    [8, 200, 100, 200],
    [6, unlimited, 10, 40],
    [6, unlimited, 4, 12],
    [8, 20, 10, 20],
    [24, unlimited, 20, 40],
  ] as const) {
    test(`${nodes} nodes at ${nodeMbit} Mbit/s share a registry link of ${registryMbit} Mbit/s`, async () => {
      const cluster = new Cluster(network(nodes, { nodeMbit, registryMbit, spreadMs: 1000 }))
      for (const round of [1, 2]) {
        const outcome = await cluster.start(image('a', 14, sizeMib * mib, round)).finish()
        assertWithin(outcome, { registryCopies: 1.1, seconds: secondsFor(sizeMib, registryMbit) })
      }
    })
  }

  for (const zoneMbit of [6, 30]) {
    test(`crosses a link of ${zoneMbit} Mbit/s to a remote site, however many central nodes hold the image`, async () => {
      for (const holders of [[], [0], [0, 1, 2, 3]]) {
        const layers = image('a', 14, 16 * mib)
        const links = { zones: [0, 0, 0, 0, 1, 1, 1], zoneMbit, nodeMbit: unlimited, registryMbit: unlimited }
        const cluster = new Cluster(network(7, links)).hold(holders, layers)
        const outcome = await cluster.start(({ zone }) => (zone === 1 ? layers : [])).finish()
        assertWithin(outcome, { zoneCopies: 1.15, seconds: secondsFor(16, zoneMbit) })
      }
    })
  }

  test('is fetched in the same time if all rates and the image are fifty times smaller', async () => {
    async function rollout(scale: number) {
      const cluster = new Cluster(network(8, { nodeMbit: 20 * scale, registryMbit: 4 * scale }))
      await cluster.start(image('first', 14, 15 * mib * scale)).finish()
      return cluster.start(image('a', 14, 15 * mib * scale)).finish()
    }
    const [slow, fast] = [await rollout(1), await rollout(50)]
    assertWithin(slow, { registryCopies: fast.registryCopies + 0.05, seconds: 1.1 * fast.seconds })
    assertWithin(fast, { registryCopies: 1.01, seconds: 1.1 * slow.seconds })
  })
})

describe('a local holder', () => {
  test('is the root of a tree if there are five of them for forty other nodes', async () => {
    const layers = image('a', 1, 100 * mib)
    const cluster = new Cluster(network(45, { nodeMbit: 100, registryMbit: 1 })).hold([0, 1, 2, 3, 4], layers)
    // Without a tree, each holder would upload eight copies.
    assertWithin(await cluster.start(layers).finish(), { seconds: secondsFor(3 * 100, 100) })
  })

  for (const local of [1, 2]) {
    test(`is used alone if there are ${local} of them and twelve in another zone`, async () => {
      const zones = [...Array(12).fill(0), ...Array(local + 1).fill(1)]
      const { cluster } = pullFromHolders(zones.length, 128, { zones }, 40)
      assertWithin(await cluster.finish(), { zoneCopies: 0.01, crossZoneCopies: 0 })
    })
  }

  test('on a slow LAN is kept if the registry is slower still', async () => {
    for (const registry of ['public', 'private'] as const) {
      const { cluster } = pullFromHolders(2, 12, { nodeMbit: 12, registryMbit: 3, registry })
      assertWithin(await cluster.finish(), { registryCopies: 0.05, seconds: secondsFor(12, 12) })
    }
  })

  for (const holderMbit of [2, 100]) {
    test(`with a link of ${holderMbit} Mbit/s sends one copy to six nodes that have seen faster peers`, async () => {
      const cluster = new Cluster(network(7, { seed: 2, nodeMbit: 1000, registryMbit: holderMbit / 4 }))
      const [earlier, layers] = [image('a', 5, 300 * mib), image('b', 5, 30 * holderMbit * mbit)]
      await cluster.hold([1], earlier).start(earlier).finish()
      await cluster.run(5000)
      cluster.node(0).up.bytesPerSecond = holderMbit * mbit
      assertWithin(await cluster.hold([0], layers).start(layers).finish(), {
        seconds: 1.25 * 30 + 2,
        registryCopies: 0.1,
      })
    })
  }

  test('is used without a registry, after three other peers have timed out', async () => {
    const [a, b] = [image('a', 3, mib), image('b', 1, mib)]
    const cluster = new Cluster(network(5, { registry: 'unreachable' })).hold([3], b)
    for (const [index, layer] of a.entries())
      cluster.hold([index], [layer]).inject(cluster.node(index), 'isolated')
    const failed = await cluster.start(({ index }) => (index === 4 ? a : [])).finish()
    assert.equal(failed.errors.length, 1)
    assertWithin(await cluster.start(({ index }) => (index === 4 ? b : [])).finish(), { seconds: 1 })
  })

  test('with a configured upload limit is excused, also as a parent', async () => {
    const layers = image('a', 5, 40 * mib)
    const cluster = new Cluster(network(4, { nodeMbit: 1000, registryMbit: 1000 })).hold([0], layers)
    for (const { uploadLimit } of cluster.nodes) uploadLimit.bytesPerSecond = 2 * mib
    assertWithin(await cluster.start(layers).finish(), { registryCopies: 0.01 })
  })
})

describe('a much slower holder', () => {
  const withSlowHolder = (more: Partial<Network>, bytesPerSecond: number) => {
    const started = pullFromHolders(2, 40, more)
    started.cluster.node(0).up.bytesPerSecond = bytesPerSecond
    return started
  }

  test('is left for the registry within seconds, at any scale', async () => {
    for (const scale of [1, 50]) {
      const { cluster } = pullFromHolders(2, 4 * scale, { nodeMbit: 20 * scale, registryMbit: 10 * scale })
      cluster.node(0).up.bytesPerSecond = 0.2 * mbit * scale
      assertWithin(await cluster.finish(), { seconds: secondsFor(4, 10) + 5 })
    }
  })

  test('is kept on a metered link', async () => {
    const { cluster } = withSlowHolder({ isMetered: true }, 4 * mbit)
    assertWithin(await cluster.finish(), { registryCopies: 0, seconds: secondsFor(40, 4) })
  })

  test('is left on a metered link once it has delivered nothing for 20 s', async () => {
    const { cluster } = withSlowHolder({ isMetered: true }, 4 * mbit)
    await cluster.run(3000)
    cluster.inject(cluster.node(0), 'frozen')
    await cluster.run(19_000)
    assert.equal(cluster.node(1).received.registry, 0)
    assertWithin(await cluster.finish(), { seconds: 3 + 20 + secondsFor(40, 100) + 5 })
  })

  test('is left again when a cancelled pull is repeated', async () => {
    const { cluster, layers } = withSlowHolder({ registryMbit: 20 }, 1000)
    await cluster.run(8000)
    assert.ok(cluster.node(1).isLeading)
    cluster.node(1).containerd.abort('cancelled')
    await cluster.run(2000)
    assertWithin(await cluster.start(layers).finish(), { seconds: secondsFor(40, 20) + 5 })
  })
})

describe('after a fault of the only source', () => {
  const sizeBytes = 12 * mib
  const secondsAt = (rateMbit: number) => sizeBytes / (rateMbit * mbit)
  const assertRounds = (round: Omit<FaultRound, 'seed' | 'sizeBytes'>, limits: Limits) =>
    assertSweep(seeds, async (seed) =>
      checkLimits(await runFaultRound({ ...round, sizeBytes, seed }), limits),
    )

  for (const role of ['holder', 'leader'] as const) {
    test(`every node leaves a ${role} that is five times slower than a shared uplink`, async () => {
      const registryMbit = 5 * slowMbit
      // The slow leader keeps its share of the uplink, and its data must be fetched again.
      const copies = role === 'leader' ? 2 : 1
      const seconds = copies * secondsAt(registryMbit) + 10
      await assertRounds(
        { role, fault: 'slow', registryMbit },
        { seconds, registryCopies: Math.max(1.45, copies) },
      )
    })
  }

  for (const fault of ['frozen', 'isolated'] as const) {
    for (const registryMbit of [10, unlimited]) {
      test(`the peers of a holder that is ${fault} download at most 1.45 copies at ${registryMbit} Mbit/s`, async () => {
        const seconds = secondsAt(Math.min(200, registryMbit)) + 10
        await assertRounds({ role: 'holder', fault, registryMbit }, { seconds, registryCopies: 1.45 })
      })
    }
  }
})
