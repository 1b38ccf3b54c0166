/** Situations in which a pull could wait for minutes, although a faster source exists. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { checkLimits } from './limit-check.ts'
import { assertSweep, consecutiveSeeds, longPullSeeds } from './misses.ts'
import { Cluster } from './rollout/cluster.ts'
import { unevenImage } from './rollout/fault-round.ts'
import { type Layer, layersOf, mib, type Network, network } from './rollout/network.ts'
import { randomCase, runCase } from './rollout/sweep.ts'
import './speed-ups.ts'

const seeds = consecutiveSeeds(2)

for (const sizeMib of [0.03, 5]) {
  test(`a node that lacks only ${sizeMib} MiB does not wait for its leader's other layers`, () =>
    assertSweep(seeds, async (seed) => {
      const cluster = new Cluster(
        network(2, { seed, nodeMbit: 100, registryMbit: 1000, registry: 'private' }),
      )
      const layers = layersOf('a', sizeMib, ...Array(9).fill(200))
      cluster.start(({ index }) => (index === 0 ? layers : []))
      await cluster.run(1000)
      const outcome = await cluster.start(({ index }) => (index === 1 ? layers.slice(0, 1) : [])).finish()
      return checkLimits(outcome, { seconds: 10 })
    }))
}

/** Slows the holder or leader of a rollout to a fiftieth of its link, beside a fast registry. */
async function slowDown(
  links: Partial<Network> & { readonly nodes: number },
  holders: readonly number[],
  layers: readonly Layer[],
  afterMs: number,
) {
  const cluster = new Cluster(
    network(links.nodes, { nodeMbit: 200, registryMbit: 2000, registry: 'private', ...links }),
  )
  await cluster.hold(holders, layers).start(layers).run(afterMs)
  assert.ok(cluster.isRollingOut, 'the rollout has ended before its fault')
  cluster.inject(cluster.nodes.find(({ isLeading }) => isLeading) ?? cluster.node(0), 'slow')
  return cluster.finish()
}

async function slowDownAfterTrial(seed: number, holders: readonly number[]) {
  const layers = unevenImage({ seed, sizeBytes: 700 * mib }, 30)
  const outcome = await slowDown({ nodes: 5, seed, registryRoundTripMs: 200 }, holders, layers, 12_000)
  // The link time is 29 s, and the slow source would need 15 minutes.
  return checkLimits(outcome, { seconds: 2 * 29 })
}

for (const holders of [[], [0]]) {
  test(`a trial beside a fast source is repeated when that becomes slow (${holders.length} holders)`, () =>
    assertSweep(seeds, (seed) => slowDownAfterTrial(seed, holders)))
}

test('a source that becomes slow after a minute is left in a rollout of three minutes', () =>
  assertSweep(longPullSeeds, async (seed) => {
    const layers = unevenImage({ seed, sizeBytes: 4300 * mib }, 30)
    const links = { nodes: 3, seed, registryRoundTripMs: 200 }
    return checkLimits(await slowDown(links, seed % 2 === 0 ? [] : [0], layers, 60_000), {
      seconds: 1.25 * 180 + 10,
    })
  }))

test("a short trial that has missed a high rate does not count as the registry's rate", () =>
  assertSweep([11], (seed) => slowDownAfterTrial(seed, [0])))

test('a node whose own link slows after its trial does not make the zone leave a healthy holder', () =>
  assertSweep([53], (seed) => slowDownAfterTrial(seed, [0])))

test('a slow holder gets a trial although the transfers from its relay always report first', () =>
  assertSweep([237, 417], async (seed) => {
    const layers = unevenImage({ seed, sizeBytes: 500 * mib }, 30)
    return checkLimits(await slowDown({ nodes: 3, seed, registryRoundTripMs: 200 }, [0], layers, 9000), {
      seconds: 21 + 10,
    })
  }))

test('a tiny layer from a distant registry does not keep large layers at a slow source', () =>
  assertSweep(consecutiveSeeds(12), async (seed) => {
    const links = { nodes: 2 + (seed % 3), seed, registryRoundTripMs: 100 + 50 * (seed % 5) }
    const layers = layersOf(`${seed}`, 100, 100, 100, 100, 0.3, 0.1)
    const outcome = await slowDown(links, seed % 2 === 0 ? [] : [0], layers, 1000 * (1 + (seed % 7)))
    return checkLimits(outcome, { seconds: 2 * 17 })
  }))

test('followers do not wait for a hung trial until its download times out', async () => {
  const [{ seconds } = assert.fail()] = await runCase(randomCase(1230, { maxNodes: 12, isFaulty: true }))
  assert.ok(seconds <= 60, `${seconds} s`)
})

test("a fast relay of a holder's data does not make a slow registry worth a large layer", async () => {
  const rounds = await runCase(randomCase(16, { maxNodes: 12, isFaulty: false }))
  assert.deepEqual(
    rounds.flatMap(({ errors }) => errors),
    [],
  )
})
