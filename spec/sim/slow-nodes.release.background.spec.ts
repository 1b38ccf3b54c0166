/** A slow or hung node slows only itself. The registry needs credentials, and the odd seeds begin with an earlier pull. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { checkLimits } from './limit-check.ts'
import { assertSweep, consecutiveSeeds, longPullSeeds } from './misses.ts'
import { Cluster, type Outcome } from './rollout/cluster.ts'
import { unevenImage } from './rollout/fault-round.ts'
import { configOf, type Layer, mbit, mib, type Network, network } from './rollout/network.ts'
import './speed-ups.ts'

const seeds = consecutiveSeeds(2)
const lateSeconds = 10

const uneven = (seed: number, sizeBytes: number) => unevenImage({ seed, sizeBytes }, 14)
const even = (count: number) => (seed: number, sizeBytes: number) =>
  unevenImage({ seed, sizeBytes }, count).map((layer) => ({
    ...layer,
    sizeBytes: Math.round(sizeBytes / count),
  }))
const shapes: Record<string, (seed: number, sizeBytes: number) => readonly Layer[]> = {
  'one layer': even(1),
  'four equal layers': even(4),
  'thirty equal layers': even(30),
  'uneven layers': uneven,
}

async function start(nodes: number, more: Partial<Network> & { seed: number }): Promise<Cluster> {
  const cluster = new Cluster(
    network(nodes, { registry: 'private', nodeMbit: 100, registryMbit: 1000, ...more }),
  )
  if (more.seed % 2 === 0) return cluster
  await cluster.start(uneven(more.seed + 500, 30 * mib)).finish()
  await cluster.run(5000)
  return cluster
}

const within = (outcome: Outcome, [seconds, registryCopies]: [number, number]) =>
  checkLimits(outcome, { seconds, registryCopies })

/** Without Starling, each node needs this long for 25 MB on its link of 100 Mbit/s. */
const aloneSeconds = 2

for (const [shape, imageOf] of Object.entries(shapes)) {
  describe(`an image of ${shape}`, () => {
    test('is not delayed by its only holder, which sends 2 Mbit/s', async () => {
      await assertSweep(seeds, async (seed) => {
        const cluster = await start(4, { seed })
        const layers = imageOf(seed, 25e6)
        cluster.node(0).up.bytesPerSecond = 2 * mbit
        return within(await cluster.hold([0], layers).start(layers).finish(), [aloneSeconds + lateSeconds, 2])
      })
    })

    for (const fault of ['slow', 'slow-disk', 'hung'] as const) {
      test(`is not delayed by a first node that is ${fault}`, async () => {
        await assertSweep(seeds, async (seed) => {
          const cluster = await start(4, { seed })
          const layers = imageOf(seed, 25e6)
          if (fault !== 'hung') cluster.inject(cluster.node(0), fault)
          await cluster.start(({ index }) => (index === 0 ? layers : [])).run(300)
          if (fault === 'hung') cluster.inject(cluster.node(0), fault)
          await cluster.run(1700)
          const outcome = await cluster.start(({ index }) => (index === 0 ? [] : layers)).finish()
          return within(outcome, [aloneSeconds + lateSeconds, 2])
        })
      })
    }
  })
}

test('a pull of three minutes is not delayed by its only holder, which sends 2 Mbit/s', () =>
  assertSweep(longPullSeeds, async (seed) => {
    const cluster = await start(3, { seed })
    const layers = uneven(seed, 180 * 100 * mbit)
    cluster.node(0).up.bytesPerSecond = 2 * mbit
    return within(await cluster.hold([0], layers).start(layers).finish(), [180 + lateSeconds, 2])
  }))

for (const fault of ['slow', 'slow-disk'] as const) {
  test(`followers bypass a relay that is ${fault}, without a second copy`, async () => {
    await assertSweep(seeds, async (seed) => {
      const cluster = await start(5, { seed, registryMbit: 20 })
      await cluster.start(uneven(seed, 40e6)).run(400)
      const [relay] = cluster.nodes
        .filter(({ isLeading }) => !isLeading)
        .sort((a, b) => b.uploads.size - a.uploads.size)
      cluster.inject(relay ?? assert.fail(), fault)
      return within(await cluster.finish(), [16 + lateSeconds, 1.2])
    })
  })
}

for (const [nodes, nodeMbit, registryMbit, sizeMib] of [
  [8, 200, 100, 200],
  [6, 10_000, 4, 12],
  [8, 20, 10, 20],
] as const) {
  test(`measuring a registry of ${registryMbit} Mbit/s costs less than a tenth of a zone's first rollout, and nothing later`, async () => {
    await assertSweep(seeds, async (seed) => {
      const cluster = new Cluster(network(nodes, { seed, nodeMbit, registryMbit, registry: 'private' }))
      const checks = []
      for (const copies of [1.1, 1.001]) {
        const outcome = await cluster.start(uneven(seed + 1000 * copies, sizeMib * mib)).finish()
        checks.push(within(outcome, [(1.25 * sizeMib * mib) / (registryMbit * mbit) + 2, copies]))
      }
      return checks
    })
  })
}

describe("after all nodes have measured a holder's slow link", () => {
  const linkRate = 40 * mbit

  async function measured(seed: number): Promise<Cluster> {
    const cluster = new Cluster(network(3, { seed, nodeMbit: 1000, registry: 'unreachable' }))
    const fast = uneven(seed + 500, 50e6)
    await cluster.hold([1], fast).start(fast).finish()
    cluster.node(0).up.bytesPerSecond = linkRate
    for (const puller of [1, 2]) {
      const layers = even(1)(seed + 1000 * puller, 3 * linkRate)
      await cluster.hold([0], layers).run(5000)
      await cluster.start(({ index }) => (index === puller ? layers : [])).finish()
    }
    await cluster.run(5000)
    return cluster
  }

  test('a short rollout crosses it once', () =>
    assertSweep(seeds, async (seed) => {
      const [cluster, layers] = [await measured(seed), even(1)(seed, 6 * linkRate)]
      await cluster
        .hold([0], layers)
        .start(({ index }) => (index === 1 ? layers : []))
        .run(500)
      let sharedMs = 0
      const outcome = await cluster
        .start(({ index }) => (index === 2 ? layers : []))
        .finish((stepMs) => {
          if (cluster.node(0).uploads.size > 1) sharedMs += stepMs
        })
      // One observation can coincide with the request for the config.
      return checkLimits({ ...outcome, sharedMs }, { sharedMs: 100 })
    }))

  test('a long rollout bypasses a relay that is now as slow', () =>
    assertSweep(seeds, async (seed) => {
      const [cluster, layers] = [await measured(seed), even(1)(seed, 25 * linkRate)]
      cluster.node(0).up.bytesPerSecond = 1000 * mbit
      cluster.node(1).down.bytesPerSecond = linkRate
      await cluster
        .hold([0], layers)
        .start(({ index }) => (index === 1 ? layers : []))
        .run(500)
      const outcome = await cluster.start(({ index }) => (index === 2 ? layers : [])).finish()
      return within(outcome, [1 + lateSeconds, 0])
    }))
})

test('a single layer is downloaded once in each slow rollout', async () => {
  const cluster = new Cluster(network(6, { registryMbit: 10, registry: 'private' }))
  for (const round of [0, 1, 2])
    assert.deepEqual(within(await cluster.start(even(1)(round, 20 * mib)).finish(), [23, 1.001]), {
      errors: [],
      misses: [],
    })
})

test('one node leads all layers of an image, and no request is requeued', async () => {
  await assertSweep(seeds, async (seed) => {
    const cluster = new Cluster(network(4, { seed, nodeMbit: 10_000, registryMbit: 10_000, spreadMs: 5 }))
    const outcome = await cluster.start(even(30)(seed, 6 * mib)).finish()
    const leaders = cluster.nodes.filter(({ received }) => received.registry > 0).length
    const figures = { ...outcome, leaders, requeues: cluster.requeues }
    return checkLimits(figures, { seconds: 2, registryCopies: 1.001, leaders: 1, requeues: 0 })
  })
})

test("a layer that the image's leader does not download gets one leader of its own", async () => {
  await assertSweep(seeds, async (seed) => {
    const cluster = new Cluster(network(4, { seed, spreadMs: 0 }))
    const layers = even(12)(seed, 2 * mib)
    // The first node has unpacked a base image, whose blobs it has discarded.
    cluster.node(0).pull(layers.slice(6), configOf(layers))
    await cluster.run(5)
    return within(await cluster.start(({ index }) => (index === 0 ? [] : layers)).finish(), [4, 1])
  })
})
