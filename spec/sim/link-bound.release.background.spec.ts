/** Rollouts that the nodes' own links limit, and trials after the registry's rate has changed. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { digestOf } from '../mirror/flights/planner/support.ts'
import { checkLimits } from './limit-check.ts'
import { assertSweep, consecutiveSeeds, longPullSeeds } from './misses.ts'
import { Cluster } from './rollout/cluster.ts'
import { unevenImage } from './rollout/fault-round.ts'
import { firstRollout, linkBoundCase } from './rollout/link-bound.ts'
import { Download } from './rollout/machine.ts'
import { image, imageName, layersOf, mbit, mib, type Network, network } from './rollout/network.ts'
import './speed-ups.ts'

async function rollOut(nodes: number, holders: number, seed: number, more: Partial<Network> = {}) {
  const one = linkBoundCase(nodes, holders, seed)
  const outcome = await firstRollout({ ...one, network: { ...one.network, ...more } })
  return { ...outcome, time: outcome.seconds / one.limitSeconds }
}

for (const [nodes, holders, maxTime, maxCopies] of [
  [6, 0, 1.25, 1.1],
  [6, 1, 1.3, 0.1],
  [8, 3, 1.3, 0.1],
  [30, 0, 1.25, 1.1],
] as const) {
  test(`${nodes} nodes with ${holders} holders need at most ${maxTime} times the link time`, () =>
    assertSweep(consecutiveSeeds(nodes < 10 ? 2 : 1), async (seed) =>
      checkLimits(await rollOut(nodes, holders, seed), { time: maxTime, registryCopies: maxCopies }),
    ))
}

test('4 nodes keep those limits in a rollout of three minutes', () =>
  assertSweep(longPullSeeds, async (seed) => {
    const holders = seed % 2
    const outcome = await firstRollout({ ...linkBoundCase(4, holders, seed), limitSeconds: 180 })
    return checkLimits(outcome, {
      seconds: (holders === 0 ? 1.25 : 1.3) * 180,
      registryCopies: 1.1 - holders,
    })
  }))

test('12 nodes on slow links pass on layers of a few MiB in chains too', () =>
  assertSweep(consecutiveSeeds(1), async (seed) => {
    const sizeBytes = 60 * mib
    const cluster = new Cluster(network(12, { seed, nodeMbit: 20, registryMbit: 1000, registry: 'private' }))
    const outcome = await cluster.start(unevenImage({ seed, sizeBytes }, 14)).finish()
    return checkLimits(outcome, { seconds: (1.18 * sizeBytes) / (20 * mbit) })
  }))

test('without a read-ahead, the same rollout leaves links idle', async () => {
  const { time } = await rollOut(6, 0, 1, { readAheadBytes: 0 })
  assert.ok(time > 1.25 && time < 2.5, String(time))
})

test('a chain through three zones runs at the link rate too', () =>
  assertSweep(consecutiveSeeds(1), async (seed) => {
    const outcome = await rollOut(9, 0, seed, { zones: [0, 1, 2, 0, 1, 2, 0, 1, 2], zoneMbit: 10_000 })
    return checkLimits(outcome, { time: 1.25 })
  }))

test('spools stay within their limit, and none outlasts a finished or cancelled pull', async () => {
  const readAheadBytes = 40 * mib
  const cluster = new Cluster(network(4, { readAheadBytes })).start(layersOf('a', ...Array(12).fill(12)))
  const spooled = () =>
    cluster.nodes.map(({ readAhead }) =>
      readAhead.spools.all().reduce((sum, { spool }) => sum + spool.sizeBytes - spool.start, 0),
    )
  await cluster.run(2000)
  const cancelled = cluster.node(spooled().findIndex((bytes) => bytes > 0))
  cancelled.containerd.abort('cancelled')
  await cluster.run(3000)
  assert.deepEqual(cancelled.readAhead.spools.all(), [])
  const { errors } = await cluster.finish(() => assert.ok(Math.max(...spooled()) <= readAheadBytes))
  assert.deepEqual(errors, [`${cancelled.name}: cancelled`])
  await cluster.run(1000)
  assert.deepEqual(spooled(), [0, 0, 0, 0])
})

test('pulls finish with one copy if the disks of all spools fill up', async () => {
  const cluster = new Cluster(network(4)).start(layersOf('a', ...Array(8).fill(10)))
  await cluster.run(2000)
  const spools = cluster.nodes.flatMap(({ readAhead }) => readAhead.spools.all())
  assert.notEqual(spools.length, 0)
  for (const state of spools) state.phase = 'failed'
  const { errors, registryCopies } = await cluster.finish()
  assert.deepEqual([errors, registryCopies <= 1.1], [[], true])
})

test('an old low rate does not keep a pull at a slow holder after the uplink has recovered', () =>
  assertSweep(consecutiveSeeds(3), async (seed) => {
    const cluster = new Cluster(network(4, { seed, registryMbit: 8, registry: 'private' }))
    await cluster.start(image('first', 14, 20 * mib, seed)).finish()
    await cluster.run(5000)
    cluster.registry.bytesPerSecond = 1000 * mbit
    cluster.node(0).up.bytesPerSecond = 6 * mbit
    const layers = unevenImage({ seed, sizeBytes: 56 * mib }, 14)
    return checkLimits(await cluster.hold([0], layers).start(layers).finish(), { seconds: 3 + 10 })
  }))

for (const [registry, lanSeconds] of [
  ['private', 10],
  ['public', 10],
  ['public', 30],
] as const) {
  test(`an old high rate of a ${registry} registry does not take a layer of ${lanSeconds} s from its holder`, async () => {
    const cluster = new Cluster(network(2, { nodeMbit: 1000, registryMbit: 1000, registry }))
    const layers = layersOf('a', 0.1, (lanSeconds * 40 * mbit) / mib)
    await cluster.start(({ index }) => (index === 0 ? layers : [])).finish()
    await cluster.run(5000)
    cluster.registry.bytesPerSecond = 10 * mbit
    cluster.node(0).up.bytesPerSecond = 40 * mbit
    const { seconds, registryCopies } = await cluster.start(layers).finish()
    assert.ok(seconds <= 1.1 * lanSeconds && registryCopies <= 0.1, `${seconds} s, ${registryCopies} copies`)
  })
}

for (const [registry, holders] of [
  ['private', [0]],
  ['public', [0]],
  ['public', []],
] as const) {
  test(`a site's first image with one dominant layer crosses the WAN once (${registry}, ${holders.length} holders)`, () =>
    assertSweep(consecutiveSeeds(3), async (seed) => {
      const links = { zones: [0, 1, 1, 1], zoneMbit: 6, nodeMbit: 1000, registryMbit: 1000 }
      const layers = layersOf('a', 0.01, 0.05, 20)
      const cluster = new Cluster(network(4, { ...links, seed, registry })).hold(holders, layers)
      const outcome = await cluster.start(({ zone }) => (zone === 1 ? layers : [])).finish()
      return checkLimits(outcome, { zoneCopies: 1.15 })
    }))
}

test("a node of another platform leads its own manifest, instead of waiting for the index's leader", async () => {
  const cluster = new Cluster(network(2))
  const roles: string[] = []
  for (const [index, name] of [
    [0, 'index'],
    [1, 'index'],
    [1, 'arm64'],
  ] as const) {
    const node = cluster.node(index)
    const blob = { digest: digestOf(name), sizeBytes: 500 }
    node.containerd.downloads.set(blob.digest, new Download(blob, node))
    const target = { kind: 'digest', ...imageName, ...blob } as const
    const query = { ...imageName, target, from: 'containerd' as const, claim: { lost: [], isManifest: true } }
    cluster.time.after(
      0,
      async () => roles.push((await node.control.lookup(query)).found ? 'follow' : 'lead'),
      node,
    )
    await cluster.run(50)
  }
  assert.deepEqual(roles, ['lead', 'follow', 'lead'])
})

test('a holder that sends faster than it has downloaded keeps its only large layer', async () => {
  const cluster = new Cluster(network(2, { nodeMbit: 4, registryMbit: 2.5, registry: 'private' }))
  const layers = layersOf('a', 0.6, 8)
  await cluster.start(({ index }) => (index === 0 ? layers : [])).finish()
  await cluster.run(5000)
  const { registryCopies } = await cluster.start(layers).finish()
  assert.ok(registryCopies <= 0.1, `${registryCopies} copies`)
})

test('a holder that has downloaded as slowly as it sends is still compared with the registry', async () => {
  const cluster = new Cluster(network(2, { registry: 'private' }))
  for (const link of [cluster.node(0).up, cluster.node(0).down]) link.bytesPerSecond = 2 * mbit
  const layers = layersOf('a', 8)
  await cluster.start(({ index }) => (index === 0 ? layers : [])).finish()
  await cluster.run(5000)
  const { seconds } = await cluster.start(layers).finish()
  assert.ok(seconds <= 10, `${seconds} s`)
})

for (const fault of ['frozen', 'isolated', 'hung', 'slow', undefined] as const) {
  test(`a follower whose role has ended still finishes in time if its parent is ${fault ?? 'healthy'}`, async () => {
    const cluster = new Cluster(network(2, { nodeMbit: 100, registryMbit: 40 }))
    const layers = layersOf('a', 40)
    await cluster.start(layers).run(2000)
    const [leader, follower] = cluster.nodes.toSorted((a, b) => Number(b.isLeading) - Number(a.isLeading))
    assert.ok(leader && follower)
    for (const { digest } of layers) follower.flights.abandon({ ...imageName, digest })
    if (fault !== undefined) cluster.inject(leader, fault)
    const { seconds, registryCopies } = await cluster.finish()
    const controlSeconds = (2 * 40 * mib) / (40 * mbit)
    assert.ok(seconds <= controlSeconds + 10, `${seconds} s`)
    assert.ok(registryCopies <= (fault ? 2 : 1.05), `${registryCopies} copies`)
  })
}

test('no spool, role or request remains after any mix of completed, failed and cancelled pulls', async () => {
  for (const seed of consecutiveSeeds(12)) {
    const cluster = new Cluster(network(5, { seed })).start(image('a', 10, 80 * mib, seed))
    const { rng, nodes } = cluster
    const anyNode = () => cluster.node(Math.floor(rng.next() * nodes.length))
    await cluster.run(4000 * rng.next())
    anyNode().containerd.abort('cancelled')
    await cluster.run(2000 * rng.next())
    cluster.inject(anyNode(), seed % 2 === 0 ? 'killed' : 'frozen')
    await cluster.finish()
    await cluster.run(10_000)
    for (const { readAhead, flights, selector } of nodes.filter(({ fault }) => fault === undefined)) {
      const requests = [...selector.sources.peers.all()].reduce((sum, [, { running }]) => sum + running, 0)
      assert.deepEqual([readAhead.spools.all(), flights.hasRoles(), requests], [[], false, 0], `seed ${seed}`)
    }
  }
})
