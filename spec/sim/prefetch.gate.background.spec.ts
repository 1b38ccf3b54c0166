// The real planner, turns and pod reader on every node. A pull that finds its layers missing runs in the rollout simulation.

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { shuffled } from '../../lib/base/core/shuffled.ts'
import { DownloadTurn } from '../../lib/images/prefetch/plan/turns.ts'
import { MarkGossip } from '../images/prefetch/gossip.ts'
import { PlannedNode } from '../images/prefetch/planned-node.ts'
import { beyondGate } from '../support/scope.ts'
import { seededRng, simulationSeed } from './random.ts'
import { Cluster } from './rollout/cluster.ts'
import { image, mbit, mib, network } from './rollout/network.ts'
import './speed-ups.ts'

const seed = simulationSeed(20_310_105)
const sizeBytes = 100 * mib
const tickMs = 250
const readyMs = 15_000
const links = { nodeMbit: 1000, zoneMbit: 200 }
const podOf = (revision: string) => ({ images: [`registry.test/team/app:${revision}`], revision })

async function updateDaemonSet(count: number, maxUnavailable: number) {
  const zones = Array.from({ length: count }, (_, index) => index % 3)
  const layers = image('app', 6, sizeBytes, seed)
  const digests = layers.map(({ digest }) => digest)
  const pulls = new Cluster(network(count, { zones, seed, registry: 'private', ...links }))
  const gossip = new MarkGossip(zones, 500)
  const nodes = zones.map((_, index) => new PlannedNode(index, gossip))
  for (const node of nodes) await node.run(podOf('1'))
  gossip.advance(86_400_000)
  for (const { api } of nodes) api.requests.length = 0

  const holders = new Set<number>()
  const turns = new Map<number, DownloadTurn>()
  const downloadsUntilMs = new Map<number, number>()
  const totals = { registryCopies: 0, crossings: [0, 0, 0], prefetched: 0, readersPerHolder: 0 }
  const inZone = (some: Iterable<number>, node: number) =>
    [...some].filter((one) => zones[one] === zones[node]).length

  function endPrefetch(node: number): void {
    for (const known of [turns, downloadsUntilMs]) known.delete(node)
    gossip.announce(node, 'claims', [])
  }

  function hold(node: number): void {
    endPrefetch(node)
    holders.add(node)
    for (const digest of digests) gossip.hold(node, digest)
  }

  function tick(plans: boolean): void {
    for (const [index, node] of plans ? nodes.entries() : [])
      if (!holders.has(index) && !turns.has(index) && node.plan().wanted.some(({ mayStart }) => mayStart))
        turns.set(index, new DownloadTurn('registry.test', digests))
    for (const [node, turn] of turns) {
      const untilMs = downloadsUntilMs.get(node)
      if (untilMs === undefined) {
        const mayStart = turn.step(nodes[node]?.view ?? assert.fail(), gossip.nowMs)
        gossip.announce(node, 'claims', turn.claims())
        if (!mayStart) continue
        const [near, zone = 0] = [inZone(holders, node), zones[node]]
        const readers = (1 + inZone(downloadsUntilMs.keys(), node)) / Math.max(1, near)
        if (near === 0) totals.crossings[zone] = (totals.crossings[zone] ?? 0) + 1
        totals.readersPerHolder = Math.max(totals.readersPerHolder, readers)
        const rate = near === 0 ? links.zoneMbit : links.nodeMbit / Math.max(2, readers)
        downloadsUntilMs.set(node, gossip.nowMs + (1000 * sizeBytes) / (rate * mbit))
      } else if (untilMs <= gossip.nowMs) {
        hold(node)
        pulls.hold([node], layers)
        totals.prefetched += 1
      }
    }
  }

  const order = shuffled([...nodes.keys()], seededRng(seed))
  let announcers: number[] = []
  for (let done = 0; done < count; done += maxUnavailable) {
    const wave = order.slice(done, done + maxUnavailable)
    const pullers = new Set(wave.filter((node) => !holders.has(node)))
    if (pullers.size > 0) {
      const outcome = await pulls.start(({ index }) => (pullers.has(index) ? layers : [])).finish()
      assert.deepEqual(outcome.errors, [])
      totals.registryCopies += outcome.registryCopies
      for (const node of pullers) hold(node)
    }
    for (const node of wave) await nodes[node]?.run(podOf('2'))
    announcers = [...announcers, ...wave].filter((node) => nodes[node]?.plan().marks.length)
    // Later announcements change no outdated node's plan.
    for (let waitedMs = 0; waitedMs < readyMs; waitedMs += tickMs) tick(gossip.advance(tickMs) && done === 0)
  }
  const requests = nodes.reduce((sum, { api }) => sum + api.requests.length, 0)
  return { ...totals, requests, messages: gossip.messages }
}

for (const [maxUnavailable, skip] of [
  [1, false],
  [100, beyondGate],
] as const)
  test(`a DaemonSet on 1,000 nodes with maxUnavailable ${maxUnavailable} downloads one copy (seed ${seed})`, {
    skip,
  }, async (t) => {
    const result = await updateDaemonSet(1000, maxUnavailable)
    t.diagnostic(JSON.stringify(result))
    assert.ok(result.registryCopies <= 1.1, `${result.registryCopies} copies`)
    assert.ok(Math.max(...result.crossings) <= 1, `${result.crossings} prefetches across zones`)
    assert.ok(result.prefetched >= 800, `${result.prefetched} prefetches`)
    assert.ok(result.readersPerHolder <= 8, `${result.readersPerHolder} readers for each holder`)
    assert.equal(result.requests, 1000)
    assert.ok(result.messages <= 3000, `${result.messages} messages`)
  })
