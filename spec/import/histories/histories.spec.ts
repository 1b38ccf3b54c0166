import assert from 'node:assert/strict'
import { it } from 'node:test'
import { seededRng, simulationSeed } from '../../sim/random.ts'
import { runHistory } from './run-history.ts'
import { SimulatedCluster, type SimulatedNode } from './simulated-cluster.ts'

const first = simulationSeed(1)
const count = 20

for (let seed = first; seed < first + count; seed++)
  it(`imports stay available or are reported, with seed ${seed}`, () => runHistory(seed))

it('a pin of version 0.6.0 becomes an entry, which restores its tag', async () => {
  const cluster = new SimulatedCluster(['amd64'], seededRng(first))
  const [node] = cluster.nodes as [SimulatedNode]
  const digest = cluster.createImage(node, 'amd64')
  const terms = { name: 'r.test/app:1', copies: 'all', platforms: ['linux/amd64'] }
  const record = JSON.stringify({ ...terms, importedMs: 7, holders: ['NZcb5umb'], missed: [] })
  node.store.name(`${terms.name}@${digest}`, digest, { 'starling.io/import-record': record })
  cluster.pull(node, terms.name)
  await cluster.run(2000)
  assert.partialDeepStrictEqual(node.saved.entries, [{ ...terms, digest, revision: 7 }])
  assert.equal(node.store.images.get(terms.name)?.target, digest)
})

async function withImports() {
  const cluster = new SimulatedCluster(Array(8).fill('amd64'), seededRng(first))
  const builds = cluster.nodes.flatMap(
    (node, index) => cluster.import(node, `r.test/app:${index}`, 'amd64') ?? [],
  )
  await cluster.run(100_000)
  assert.equal(cluster.copies.splice(0).length, builds.length)
  const pinsOn = (nodes: readonly SimulatedNode[]) =>
    builds.map(({ digest }) => nodes.filter(({ store }) => store.isPinned(digest)).length)
  return { cluster, pinsOn }
}

it('a rolling reboot copies nothing', async () => {
  const { cluster } = await withImports()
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
