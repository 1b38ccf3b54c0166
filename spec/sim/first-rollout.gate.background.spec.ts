/** A new cluster pulls an image that has only large layers, from a registry that needs credentials. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { OwnLink } from '../../lib/mirror/routing/capacity/own-link.ts'
import { checkLimits } from './limit-check.ts'
import { assertSweep, consecutiveSeeds, longPullSeeds } from './misses.ts'
import { Cluster } from './rollout/cluster.ts'
import { layersOf, mbit, type Network, network, sizeOf } from './rollout/network.ts'
import './speed-ups.ts'

const seeds = consecutiveSeeds(4)

const newCluster = (nodes: number, more: Partial<Network>) =>
  new Cluster(network(nodes, { registry: 'private', ...more }))

for (const [sizesMib, sweepSeeds] of [
  [[30], seeds],
  [[14, 20, 0.001, 0.001, 0.002, 0.005], seeds],
  [[8, 8, 8, 8], seeds],
  // These take four minutes.
  [[100, 160], longPullSeeds],
] as const) {
  test(`layers of ${sizesMib.join(', ')} MiB cross a slow uplink once`, async () => {
    await assertSweep(sweepSeeds, async (seed) => {
      const layers = layersOf(`${seed}`, ...sizesMib)
      const outcome = await newCluster(3, { seed, registryMbit: 9 }).start(layers).finish()
      return checkLimits(outcome, { registryCopies: 1.1, seconds: (1.1 * sizeOf(layers)) / (9 * mbit) })
    })
  })
}

for (const fault of ['slow', 'slow-disk', 'hung'] as const) {
  test(`a leader that has passed its capacity test is left within 10 s of becoming ${fault}`, async () => {
    for (const seed of seeds) {
      const cluster = newCluster(3, { seed, registryMbit: 20, nodeMbit: 100 })
      const leaders = () => cluster.nodes.filter(({ isLeading }) => isLeading)
      await cluster.start(layersOf(`${seed}`, 80)).run(6000)
      assert.equal(leaders().length, 1)
      cluster.inject(leaders()[0] ?? assert.fail(), fault)
      await cluster.run(10_000)
      assert.equal(leaders().length, 2, `seed ${seed}`)
    }
  })
}

test('the followers of a trial that is no faster return to the leader, also if they were moved away from it', async (t) => {
  // Beside peers of 0.8.0, a node cannot test its own link, which would prevent the trial.
  t.mock.method(OwnLink.prototype, 'test', async () => {})
  for (const seed of seeds) {
    // The leader's own link is the bottleneck, so it fails the capacity test.
    const cluster = newCluster(5, { seed, zones: [0, 1, 0, 1, 0], nodeMbit: 20, registryMbit: 30 })
    const trying = new Set<string | undefined>()
    cluster.trace = (line) => line.includes('"reason":"trial"') && trying.add(line.split(' ')[1])
    const { errors } = await cluster.start(layersOf(`${seed}`, 50)).finish()
    const others = cluster.nodes.filter(({ name, received }) => received.registry > 0 && !trying.has(name))
    assert.deepEqual([errors, trying.size > 0, others.length], [[], true, 1], `seed ${seed}`)
  }
})

for (const holders of [[], [0]]) {
  test(`nodes whose own links are full repeat no large layer (${holders.length} holders)`, () =>
    assertSweep(seeds, async (seed) => {
      const layers = layersOf(`${seed}`, 120)
      const cluster = newCluster(4, { seed, nodeMbit: 40, registryMbit: 1000 }).hold(holders, layers)
      const limits = { registryCopies: 1.1 - holders.length, seconds: (1.2 * sizeOf(layers)) / (40 * mbit) }
      return checkLimits(await cluster.start(layers).finish(), limits)
    }))
}

for (const sizesMib of [[64], [40, 40, 40]]) {
  test(`a trial keeps its followers in a site without a zone label (${sizesMib.join(', ')} MiB)`, () =>
    assertSweep(consecutiveSeeds(1), async (seed) => {
      const layers = layersOf(`${seed}`, ...sizesMib)
      const links = { zones: [0, 1, 1], zoneMbit: 40, nodeMbit: 1000, registryMbit: 1000 }
      // The nodes start apart, so that one is the other's parent for all layers.
      const cluster = newCluster(3, { ...links, seed, hasZoneLabels: false, spreadMs: 1000 })
      const outcome = await cluster.hold([0], layers).start(layers).finish()
      assert.ok(outcome.registryCopies > 0, `seed ${seed} has no trial`)
      return checkLimits(outcome, { zoneCopies: 1.05, seconds: (1.1 * sizeOf(layers)) / (40 * mbit) })
    }))
}
