import assert from 'node:assert/strict'
import { test } from 'node:test'
import { fc } from '../support/fast-check.ts'
import type { SimCluster } from './membership/cluster.ts'
import { assertIncarnationsGrow, findDisagreement, findFalseDeath } from './membership/invariants.ts'
import { play, scenarios, settledCluster } from './membership/scenario.ts'
import { runCount } from './misses.ts'
import { simulationSeed } from './random.ts'
import './speed-ups.ts'

const nodes = 50
const seed = simulationSeed(20_301_101)
const runs = runCount(8, 25)

/** Advances in one-second steps so that an invariant can be checked throughout. */
function runOn(
  cluster: SimCluster,
  durationMs: number,
  check: (cluster: SimCluster) => void = () => undefined,
): void {
  const endMs = cluster.kernel.nowMs() + durationMs
  while (cluster.kernel.nowMs() < endMs) {
    cluster.kernel.run(Math.min(endMs, cluster.kernel.nowMs() + 1000))
    check(cluster)
  }
}

function assertConverged(cluster: SimCluster, withinMs: number): void {
  const startMs = cluster.kernel.nowMs()
  let disagreement = findDisagreement(cluster)
  while (disagreement !== undefined && cluster.kernel.nowMs() - startMs < withinMs) {
    cluster.kernel.run(cluster.kernel.nowMs() + 1000)
    disagreement = findDisagreement(cluster)
  }
  assert.equal(disagreement, undefined, `after ${withinMs} ms, seed ${cluster.kernel.seed}`)
}

const noFalseDeath = (cluster: SimCluster) => assert.equal(findFalseDeath(cluster), undefined)

test(`under any faults, incarnations are monotonic, queues are bounded and views converge within two minutes (seed ${seed})`, async (t) => {
  t.diagnostic(`repeat with STARLING_SIM_SEED=${seed}`)
  const property = fc.property(scenarios(20, 12), (scenario) => {
    const cluster = settledCluster(20, scenario.seed, scenario.hasDisk)
    const births = play(cluster, scenario)
    assertConverged(cluster, 120_000)
    assertIncarnationsGrow(
      cluster,
      (observer, atMs) => (births.get(observer) ?? []).filter((birthMs) => birthMs <= atMs).length,
    )
  })
  await fc.assert(property, { seed, numRuns: runs })
})

test('TCP probes keep all members alive when every datagram is lost', () => {
  const cluster = settledCluster(20, seed)
  cluster.kernel.network = { ...cluster.kernel.network, lossRate: 1 }
  runOn(cluster, 60_000, noFalseDeath)
  assert.equal(cluster.sightings.filter(({ to }) => to === 'dead').length, 0)
})

test('false failure hints do not affect a live node', () => {
  const cluster = settledCluster(20, seed)
  for (const name of cluster.names.slice(1))
    cluster.step(name, { type: 'hint', peerId: cluster.peerId('n0'), hint: 'refused' })
  runOn(cluster, 5000)
  assert.equal(cluster.sightings.filter(({ to }) => to === 'suspect' || to === 'dead').length, 0)
})

test('a paused node is stalled after eight seconds, dead after a minute and alive after resuming', () => {
  const cluster = settledCluster(nodes, seed)
  const count = (state: string) =>
    cluster.names.filter((name) => name !== 'n5' && cluster.stateAt(name, 'n5') === state).length
  cluster.kernel.halt('n5', 'paused')
  runOn(cluster, 5000)
  assert.equal(count('stalled'), nodes - 1)
  runOn(cluster, 3000)
  cluster.kernel.resume('n5')
  runOn(cluster, 5000)
  assert.equal(cluster.sightings.filter(({ to }) => to === 'dead').length, 0)
  assert.equal(count('alive'), nodes - 1)
  cluster.kernel.halt('n5', 'paused')
  runOn(cluster, 60_000)
  assert.equal(count('dead'), nodes - 1)
  cluster.kernel.resume('n5')
  runOn(cluster, 15_000)
  assert.equal(count('alive'), nodes - 1)
})

test('a node suspended for an hour suspects no peers on resuming', () => {
  const cluster = settledCluster(20, seed)
  cluster.kernel.halt('n3', 'paused')
  cluster.kernel.jumpClock('n3', { monotonicMs: 3_600_000, wallMs: 3_600_000 })
  runOn(cluster, 3000)
  cluster.kernel.resume('n3')
  runOn(cluster, 20_000)
  const accused = cluster.sightings.filter(({ member, to }) => member !== 'n3' && to !== 'alive')
  assert.deepEqual(accused, [])
  assertConverged(cluster, 1000)
})

test('a link that is cut one way harms neither end', () => {
  const cluster = settledCluster(20, seed)
  cluster.kernel.cut('n1', 'n2')
  runOn(cluster, 120_000, noFalseDeath)
  assert.deepEqual(
    cluster.sightings.filter(({ to }) => to !== 'alive'),
    [],
  )
})

test('leaves propagate immediately, and runs are deterministic for a seed', () => {
  const run = () => {
    const cluster = settledCluster(20, seed)
    cluster.step('n6', { type: 'leave' })
    runOn(cluster, 2000)
    assert.ok(cluster.names.every((name) => name === 'n6' || cluster.stateAt(name, 'n6') === 'left'))
    return cluster.sightings
  }
  assert.deepEqual(run(), run())
})
