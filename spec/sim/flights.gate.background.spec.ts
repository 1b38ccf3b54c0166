import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fc } from '../support/fast-check.ts'
import { runCount } from './misses.ts'
import { simulationSeed } from './random.ts'
import { Cluster } from './rollout/cluster.ts'
import { image, mbit, mib, type Network, network } from './rollout/network.ts'
import { finishObserved } from './rollout/waits.ts'
import './speed-ups.ts'

const seed = simulationSeed(20_301_102)

/** Twenty nodes pull a layer of 3.1 MiB, which arrives in steps that are seconds apart. Returns the worst results, and the mean copies. */
async function smallBlob(more: Partial<Network>, runs: number) {
  const outcomes = []
  for (let run = 0; run < runs; run++) {
    const links = { registryMbit: 3, nodeMbit: 6, spreadMs: 1000, seed: seed + run }
    const cluster = new Cluster(network(20, { ...links, ...more }))
    // The zone's first slow rollout of a single layer measures the registry with a second copy.
    await cluster.start(image('first', 1, 3.1 * mib, run)).finish()
    await cluster.run(5000)
    const outcome = await cluster.start(image('a', 1, 3.1 * mib, run)).finish()
    assert.deepEqual(outcome.errors, [])
    outcomes.push(outcome)
  }
  const copies = Math.max(...outcomes.map(({ registryCopies }) => registryCopies))
  const meanCopies = outcomes.reduce((sum, { registryCopies }) => sum + registryCopies, 0) / runs
  return { copies, meanCopies, seconds: Math.max(...outcomes.map(({ seconds }) => seconds)) }
}

test(`followers keep their parent while a small blob arrives slowly (seed ${seed})`, async () => {
  const { copies, seconds } = await smallBlob({}, 1)
  assert.ok(copies <= 1.1, `${copies} copies`)
  assert.ok(seconds < (1.5 * 3.1 * mib) / (3 * mbit), `${seconds} s`)
})

// A starved leader can be slow enough for a trial, which repeats the image's only layer.
test('twenty nodes that are starved of CPU half of the time download at most 1.3 copies on average', async () => {
  const { meanCopies } = await smallBlob({ pauseMs: 1000 }, runCount(4, 12))
  assert.ok(meanCopies <= 1.3, `${meanCopies} copies`)
})

test('twenty nodes download one copy despite 10% message loss or a round trip of 800 ms', async () => {
  for (const more of [{ lossRate: 0.1 }, { nodeRoundTripMs: 800 }]) {
    const { copies } = await smallBlob(more, runCount(1, 3))
    assert.ok(copies <= 1.1, `${copies} copies with ${JSON.stringify(more)}`)
  }
})

test('three hundred nodes are done in less than twice the ideal time, and the tree stays shallow', async () => {
  const zones = Array.from({ length: 300 }, (_, index) => index % 3)
  const cluster = new Cluster(network(300, { zones, seed, spreadMs: 1000 })).start(image('a', 1, 100 * mib))
  const { seconds, registryCopies, zoneCopies, depth } = await finishObserved(cluster)
  assert.ok(registryCopies <= 1.1, `${registryCopies} copies`)
  assert.ok(Math.max(...zoneCopies) <= 1.1, `${zoneCopies} copies`)
  assert.ok(depth <= 24 + 9, `${depth} steps`)
  assert.ok(seconds < (2 * 100 * mib) / (100 * mbit), `${seconds} s`)
  assert.ok(cluster.messages / 300 < 150, `${cluster.messages / 300} messages a node`)
})

test('under any kills, outages and loss, every live node gets the blob and no state remains', async () => {
  const scenarios = fc.record({
    seed: fc.nat(),
    nodes: fc.integer({ min: 2, max: 24 }),
    lossRate: fc.constantFrom(0, 0.02, 0.2),
    sizeBytes: fc.constantFrom(100_000, 8 * mib, 40 * mib),
    kills: fc.array(fc.record({ afterMs: fc.nat(1200), isLeader: fc.boolean(), index: fc.nat(30) }), {
      maxLength: 5,
    }),
    outageMs: fc.constantFrom(0, 3000, 15_000),
  })
  const property = fc.property(scenarios, async ({ nodes, sizeBytes, kills, outageMs, ...options }) => {
    const cluster = new Cluster(network(nodes, options)).start(image('a', 1, sizeBytes, options.seed))
    const alive = () => cluster.nodes.filter(({ fault }) => fault === undefined)
    for (const { afterMs, isLeader, index } of kills) {
      await cluster.run(afterMs)
      // A node that does not lead is a follower, a steward or both.
      const able = alive().filter(({ isLeading }) => isLeading === isLeader)
      const victim = able[index % able.length]
      if (victim !== undefined && alive().length > 1) cluster.inject(victim, 'killed')
    }
    cluster.isRegistryStalled = true
    await cluster.run(outageMs)
    cluster.isRegistryStalled = false
    assert.deepEqual((await cluster.finish()).errors, [])
    await cluster.run(90_000)
    assert.deepEqual(
      alive().flatMap(({ flights }) => flights.views()),
      [],
    )
    assert.ok(cluster.time.isIdle, 'a timer is still running')
  })
  await fc.assert(property, { seed, numRuns: Number(process.env.STARLING_SIM_RUNS ?? 15) })
})
