import assert from 'node:assert/strict'
import { test } from 'node:test'
import { progressIntervalMs } from '../../lib/base/core/lookup.ts'
import type { PeerId } from '../../lib/base/core/peer-id.ts'
import { decodeFlightMessage, encodeFlightMessage } from '../../lib/mirror/flights/planner/messages.ts'
import { defaultFlightSettings } from '../../lib/mirror/flights/planner/settings.ts'
import { fc } from '../support/fast-check.ts'
import { runCount } from './misses.ts'
import { simulationSeed } from './random.ts'
import { Cluster } from './rollout/cluster.ts'
import { image, mib, network } from './rollout/network.ts'
import { finishObserved } from './rollout/waits.ts'
import './speed-ups.ts'

const seed = simulationSeed(20_301_103)
const numRuns = runCount(6, 30)

async function finish(cluster: Cluster) {
  const outcome = await finishObserved(cluster)
  assert.deepEqual(outcome.errors, [])
  assert.ok(outcome.mostBreaks <= 3, 'a further empty response would fail the pull')
  return outcome
}

const rollouts = fc.record({
  seed: fc.nat(),
  nodes: fc.integer({ min: 2, max: 8 }),
  layers: fc.integer({ min: 1, max: 120 }),
  slots: fc.constantFrom(1, 3, 10),
  spreadMs: fc.constantFrom(0, 5, 200),
  lossRate: fc.constantFrom(0, 0.05),
  hasConfig: fc.boolean(),
  shape: fc.constantFrom('one image', 'opposite orders', 'shared base'),
})

function start({
  nodes,
  layers,
  shape,
  ...options
}: typeof rollouts extends fc.Arbitrary<infer T> ? T : never) {
  const [a = [], b = [], c = []] = ['a', 'b', 'c'].map((name) => image(name, layers, 12 * mib, options.seed))
  return new Cluster(network(nodes, options)).start(({ index }) => {
    if (shape === 'one image') return a
    if (index % 2 === 0) return [...a, ...b]
    return shape === 'shared base' ? [...a, ...c] : [...b, ...a]
  })
}

test('the model deadlocks if requests are never requeued', async () => {
  const [a, b] = [image('a', 10, mib), image('b', 10, mib)]
  const cluster = new Cluster(network(2, { spreadMs: 0, requeues: false }))
  cluster.start(({ index }) => (index === 0 ? [...a, ...b] : [...b, ...a]))
  assert.ok((await finish(cluster)).deadlockedMs > 1000)
})

test(`waits never form a cycle, for any number of layers and download slots (seed ${seed})`, async () => {
  const property = fc.property(rollouts, async (options) => {
    assert.equal((await finish(start(options))).deadlockedMs, 0)
  })
  await fc.assert(property, { seed, numRuns, endOnFailure: true })
})

test(`a cycle of waits ends within the patience when a node is killed and its peers take over (seed ${seed})`, async () => {
  const property = fc.property(rollouts, fc.nat(1500), async (options, atMs) => {
    const cluster = start(options)
    await cluster.run(atMs)
    cluster.inject(cluster.node(0), 'killed')
    const { deadlockedMs } = await finish(cluster)
    assert.ok(deadlockedMs <= defaultFlightSettings.patienceMs + 2 * progressIntervalMs, `${deadlockedMs} ms`)
  })
  await fc.assert(property, { seed, numRuns, endOnFailure: true })
})

test('the peers of a leader that is killed early download at most one copy, and all nodes 1.1 on average', async () => {
  const copies = []
  for (let run = 1; run <= 12; run++) {
    const links = { nodeMbit: 200, registryMbit: 1000, nodeRoundTripMs: 25, registryRoundTripMs: 25 }
    const cluster = new Cluster(network(10, { ...links, seed: run, spreadMs: 60 }))
    await cluster.start(image('a', 20, 20 * mib, run)).run(100 + 40 * run)
    cluster.inject(cluster.nodes.find(({ isLeading }) => isLeading) ?? cluster.node(0), 'killed', 700)
    copies.push((await finish(cluster)).registryCopies)
    // The peers must share even the layers that have used their requeues. The leader's unsent data is lost with it.
    const peers = cluster.nodes.filter(({ fault }) => fault === undefined)
    const peerCopies = peers.reduce((sum, { received }) => sum + received.registry, 0) / (20 * mib)
    assert.ok(Number(peerCopies.toFixed(2)) <= 1, `seed ${run}: ${peerCopies} copies`)
  }
  assert.ok(copies.reduce((sum, one) => sum + one) / copies.length <= 1.1, copies.join(', '))
})

test("followers that two stewards make each other's parents separate within two seconds", async () => {
  for (const size of [2, 3]) {
    const cluster = new Cluster(network(40, { spreadMs: 0 }))
    const misled = new Set<PeerId>()
    // The first verdict for each pulling node names the next one, as disagreeing stewards may.
    for (const steward of cluster.nodes) {
      const { onDatagram } = steward
      steward.onDatagram = (from, body, replyTo) => {
        const claim = decodeFlightMessage(body)
        if (claim?.type !== 'claim' || misled.has(from)) return onDatagram(from, body, replyTo)
        misled.add(from)
        const node = cluster.node(from)
        const parent = cluster.node((node.index + 1) % size).peerId
        const verdict = encodeFlightMessage({
          type: 'verdict',
          id: claim.id,
          verdict: 'follow',
          parent,
          intervalMs: 1000,
        })
        cluster.time.after(1, () => node.onDatagram(steward.peerId, verdict, replyTo), node)
      }
    }
    const layers = image('a', 1, 8 * mib)
    const { longestFollowCycleMs } = await finish(cluster.start(({ index }) => (index < size ? layers : [])))
    assert.ok(
      longestFollowCycleMs > 0 && longestFollowCycleMs <= 2000,
      `${size} nodes: ${longestFollowCycleMs} ms`,
    )
  }
})

for (const fault of ['paused', 'isolated', 'slow'] as const) {
  test(`a leader that is ${fault} delays its followers by less than ten seconds`, async () => {
    const startRollout = () => new Cluster(network(4, { spreadMs: 400 })).start(image('a', 20, 40 * mib))
    const cluster = startRollout()
    await cluster.run(1000)
    const leader = cluster.nodes.find(({ isLeading }) => isLeading)
    assert.ok(leader)
    cluster.inject(leader, fault)
    const delay = (await finish(cluster)).seconds - (await finish(startRollout())).seconds
    assert.ok(delay < 10, `${delay} s`)
  })
}
