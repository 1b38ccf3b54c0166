/** Each rule has a scenario that ends later without it. A rule for which none can be found should be deleted. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type RuleName, rules } from '../../lib/mirror/routing/ranking/rules.ts'
import { idOf, megabyte, pullingNode } from '../mirror/routing/ranking/pulling-node.ts'
import { runCount } from './misses.ts'
import { busyPull } from './rollout/busy-node.ts'
import { Cluster } from './rollout/cluster.ts'
import { image, imageName, layersOf, mbit, mib, type Network, network } from './rollout/network.ts'
import { randomCase, runCase } from './rollout/sweep.ts'
import './speed-ups.ts'

type Scenario = () => Promise<{ readonly seconds: number }>

/** The mean of the first seeds. */
const seeded =
  (run: (seed: number) => ReturnType<Scenario>, runs = runCount(1, 3)): Scenario =>
  async () => {
    let seconds = 0
    for (let seed = 1; seed <= runs; seed++) seconds += (await run(seed)).seconds / runs
    return { seconds }
  }

/** A random network on which a sweep has shown the rule's effect. */
const randomNetwork =
  ({ seed, isFaulty }: { readonly seed: number; readonly isFaulty: boolean }): Scenario =>
  async () => {
    const rounds = await runCase(randomCase(seed, { maxNodes: 8, isFaulty }))
    return { seconds: rounds.reduce((sum, { seconds }) => sum + seconds, 0) }
  }

/** The first nodes hold the image, and upload at these rates. */
const fromHolders = (
  {
    nodes,
    ratesMbit,
    sizesMib,
  }: { nodes: number; ratesMbit: readonly number[]; sizesMib: readonly number[] },
  more: Partial<Network> = {},
) =>
  seeded((seed) => {
    const [cluster, layers] = [new Cluster(network(nodes, { seed, ...more })), layersOf('a', ...sizesMib)]
    for (const [index, rate] of ratesMbit.entries()) cluster.node(index).up.bytesPerSecond = rate * mbit
    return cluster
      .hold([...ratesMbit.keys()], layers)
      .start(layers)
      .finish()
  })

const slowHolder = fromHolders({ nodes: 4, ratesMbit: [2], sizesMib: [0.5, 1, 2, 4] })

const scenarios: Record<RuleName, Scenario> = {
  'slow-disk': seeded((seed) => {
    const layers = layersOf('a', 3, 3, 3, 3, 3, 3, 20, 20, 20, 20)
    const cluster = new Cluster(
      network(3, { seed, nodeMbit: 40, hasPageCache: true, registry: 'unreachable' }),
    )
    for (const { disk } of cluster.nodes) disk.bytesPerSecond = 2 * mib
    return cluster.hold([0], layers).start(layers).finish()
  }),
  'lost-parent': randomNetwork({ seed: 30, isFaulty: true }),
  'dead-peer': seeded(async (seed) => {
    const layers = layersOf('a', 30, 30, 30, 30)
    const cluster = new Cluster(network(4, { seed })).hold([0], layers)
    await cluster.start(layers).run(2000)
    cluster.inject(cluster.node(0), 'frozen', 1000)
    return cluster.finish()
  }),
  'ended-role': seeded(async (seed) => {
    const layers = layersOf('a', 16)
    const cluster = new Cluster(network(2, { seed, nodeMbit: 100, registryMbit: 40 }))
    await cluster.start(layers).run(2000)
    for (const node of cluster.nodes) {
      if (node.isLeading) cluster.inject(node, 'slow')
      else for (const { digest } of layers) node.flights.abandon({ ...imageName, digest })
    }
    return cluster.finish()
  }),
  async 'late-metadata'() {
    const { beginPull, pull, queue } = pullingNode()
    await beginPull()
    const meanwhile = () => queue.set('manifest', 2000)
    const { afterMs } = await pull('holder', {
      blob: 'manifest',
      sizeBytes: 2000,
      rate: 400,
      queued: [],
      meanwhile,
    })
    return { seconds: afterMs / 1000 }
  },
  'starved-node': seeded((seed) =>
    busyPull({ network: { seed, requeues: false }, layers: layersOf('a', 100, 100, 10), holder: 'old' }),
  ),
  'open-trial': slowHolder,
  async 'proven-holder'() {
    const { pull } = pullingNode({ access: 'absent' })
    await pull('holder', { rate: 50 * megabyte, blob: 'earlier', queued: [] })
    const { afterMs } = await pull('parent', {
      rate: 1000,
      status: () => ({ state: 'open', offset: 0, quietMs: 0 }),
    })
    return { seconds: afterMs / 1000 }
  },
  'proven-slow': slowHolder,
  'faster-registry': randomNetwork({ seed: 125, isFaulty: true }),
  'faster-holder': fromHolders(
    { nodes: 4, ratesMbit: [2, 200], sizesMib: [7, 7] },
    { registry: 'unreachable' },
  ),
  'slow-relay': randomNetwork({ seed: 16, isFaulty: true }),
  'avoided-peer': randomNetwork({ seed: 13, isFaulty: true }),
  // The parent keeps waiting for its root, as one on a metered link does.
  async 'avoided-root'() {
    const { pull, selector } = pullingNode()
    selector.unresponsive(idOf('holder'))
    const status = () => ({ state: 'open', offset: 0, quietMs: 0, ancestors: [idOf('holder')] }) as const
    return { seconds: (await pull('parent', { rate: 0, status })).afterMs / 1000 }
  },
  'next-parent': randomNetwork({ seed: 64, isFaulty: false }),
  'idle-slot': randomNetwork({ seed: 55, isFaulty: true }),
  // Only some seeds need this rule.
  'back-to-parent': seeded(async (seed) => {
    const cluster = new Cluster(network(7, { seed, nodeMbit: 1000, registryMbit: 0.5 }))
    const [earlier, layers] = [image('a', 5, 300 * mib), image('b', 5, 60 * mbit)]
    await cluster.hold([1], earlier).start(earlier).finish()
    await cluster.run(5000)
    cluster.node(0).up.bytesPerSecond = 2 * mbit
    return cluster.hold([0], layers).start(layers).finish()
  }, 3),
  'untried-holder': fromHolders(
    { nodes: 5, ratesMbit: [2, 2, 2, 200], sizesMib: [7] },
    { registry: 'unreachable' },
  ),
  'outdated-load': slowHolder,
  'slow-source': slowHolder,
}

for (const [name, scenario] of Object.entries(scenarios) as [RuleName, Scenario][]) {
  test(`${name} saves over a second in its scenario`, async (t) => {
    const { seconds } = await scenario()
    t.mock.method(rules, name, () => undefined)
    const without = await scenario()
    const summary = `${seconds.toFixed(1)} s with the rule, and ${without.seconds.toFixed(1)} s without it`
    t.diagnostic(summary)
    assert.ok(without.seconds > seconds + 1, summary)
  })
}
