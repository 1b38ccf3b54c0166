import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { Build } from '../../../../lib/base/archive/import-entries.ts'
import { seededRng, simulationSeed } from '../../../sim/random.ts'
import { isGate } from '../../../support/scope.ts'
import { runHistory } from './run-history.ts'
import { SimulatedCluster } from './simulated-cluster.ts'
import type { SimulatedNode } from './simulated-node.ts'

const first = simulationSeed(1)
const count = isGate ? 8 : 20

for (let seed = first; seed < first + count; seed++)
  it(`imports stay available or are reported, with seed ${seed}`, () => runHistory(seed))

const name = 'r.test/app:latest'
const codesOn = ({ reconciler }: SimulatedNode) => reconciler?.problems().map(({ code }) => code)

function nodesOf(count: number, seed = first) {
  const cluster = new SimulatedCluster(Array(count).fill('amd64'), seededRng(seed))
  const [a, b, c] = cluster.nodes as [SimulatedNode, SimulatedNode, SimulatedNode]
  return { cluster, a, b, c }
}

it('imports survive the replacement of every node, one each minute', async () => {
  for (let seed = first; seed < first + count; seed++) {
    const { cluster, a } = nodesOf(2 + (seed % 4), seed)
    const builds = await cluster.import(a, [name, 'r.test/web:1'], 'amd64')
    await cluster.run(60_000)
    for (const node of [...cluster.nodes, ...cluster.nodes.toReversed()]) {
      cluster.replace(node)
      await cluster.run(60_000)
    }
    const pins = builds.map(
      ({ digest }) => cluster.nodes.filter(({ store }) => store.isPinned(digest)).length,
    )
    assert.deepEqual(pins, [2, 2], `seed ${seed}`)
  }
})

it('a long-lived node takes the replacement of a lost copy, and keeps it when the surplus is released', async () => {
  for (const old of [2, 3, 4]) {
    const { cluster, a } = nodesOf(5)
    for (const [index, node] of cluster.nodes.entries()) node.createdMs = index === old ? -1e9 : 0
    for (const node of cluster.nodes.slice(2)) node.stop()
    const [{ digest } = assert.fail()] = await cluster.import(a, [name], 'amd64')
    const pins = () =>
      cluster.live().flatMap((node) => (node.store.isPinned(digest) ? (node.createdMs ?? []) : []))
    for (const node of cluster.nodes) cluster.start(node)
    await cluster.run(62_000)
    a.stop()
    await cluster.run(62_000)
    assert.deepEqual(pins(), [0, -1e9])
    cluster.start(a)
    await cluster.run(240_000)
    assert.deepEqual(pins(), [0, -1e9])
  }
})

it('a node above the disk limit updates its tag, and a full one reports the old build', async () => {
  const { cluster, a, b, c } = nodesOf(4)
  for (const node of [b, c]) cluster.pull(node, name)
  b.diskState = 'tight'
  c.diskState = 'full'
  const [build] = await cluster.import(a, [name], 'amd64')
  await cluster.run(40_000)
  assert.equal(b.store.images.get(name)?.target, build?.digest)
  assert.deepEqual([a, b, c].map(codesOn), [[], [], ['IMPORT_OUTDATED']])
  assert.deepEqual(a.reconciler?.progress()[0]?.outdated, [c.name])
})

it('an import is lost when no node has one of its layers, although its manifest remains', async () => {
  const { cluster, a, b } = nodesOf(2)
  const [{ digest } = assert.fail()] = await cluster.import(a, [name], 'amd64')
  await cluster.run(40_000)
  for (const { store } of [a, b]) store.blobs.delete(store.partsOf(digest).at(-1) ?? digest)
  await cluster.run(20_000)
  assert.deepEqual([a, b].map(codesOn), [['IMPORT_UNAVAILABLE'], ['IMPORT_UNAVAILABLE']])
})

it('the holders report a new node that runs another build because the ConfigMap is gone', async () => {
  const { cluster, a, c } = nodesOf(3)
  const [build] = await cluster.import(a, [name], 'amd64', { copies: '1' })
  await cluster.run(62_000)
  cluster.configMap = []
  cluster.replace(c)
  cluster.pull(c, name)
  await cluster.run(62_000)
  assert.deepEqual(codesOn(a), ['IMPORT_OUTDATED', 'IMPORT_UNRECORDED'])
  cluster.repair()
  await cluster.run(100_000)
  assert.deepEqual([codesOn(a), c.store.images.get(name)?.target], [[], build?.digest])
})

async function withImports(copies?: string) {
  const { cluster } = nodesOf(8)
  const builds: Build[] = []
  for (const [index, node] of cluster.nodes.entries())
    builds.push(...(await cluster.import(node, [`r.test/app:${index}`], 'amd64', { copies })))
  await cluster.run(100_000)
  assert.equal(cluster.copies.splice(0).length, builds.length * (Number(copies ?? 2) - 1))
  const pinsOn = (nodes: readonly SimulatedNode[]) =>
    builds.map(({ digest }) => nodes.filter(({ store }) => store.isPinned(digest)).length)
  return { cluster, pinsOn }
}

it('a rolling reboot copies nothing while two copies remain', async () => {
  const { cluster } = await withImports('3')
  for (const node of cluster.nodes) {
    node.stop()
    await cluster.run(150_000)
    cluster.start(node)
    await cluster.run(4000)
  }
  assert.equal(cluster.copies.length, 0)
})

it('a long partition costs one copy on each side that has one, and the surplus is released afterwards', async () => {
  const { cluster, pinsOn } = await withImports()
  for (const node of cluster.nodes.slice(4)) node.side = 1
  const divided = pinsOn(cluster.live()).filter((pins) => pins === 1)
  await cluster.run(300_000)
  for (const node of cluster.nodes) node.side = 0
  await cluster.run(200_000)
  assert.deepEqual(
    [cluster.copies.length, new Set(pinsOn(cluster.nodes))],
    [2 * divided.length, new Set([2])],
  )
})
