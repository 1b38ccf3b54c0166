// Every image that has run gets copies, whatever its origin. Only a running Starling deletes them. It deletes a last copy on command,
// to prevent an eviction, or after its period while the registry works.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { dayMs, minuteMs, type SimulatedCluster } from './simulated-cluster.ts'
import { start } from './start.ts'

const hourMs = 60 * minuteMs
const leaseDays = ({ nodes, clock }: SimulatedCluster) =>
  nodes.flatMap(({ copies }) => [
    ...copies.values().map(({ copy }) => Math.ceil((copy.untilMs - clock.wallMs()) / dayMs)),
  ])

/** Runs a job, and lets an outage outlast the period of its copies. */
async function overdue(count: number, { sizeBytes = 10, isImport = false, settings = '' } = {}) {
  const scene = start(count, `keepUsed: {enabled: true, period: 1d, ${settings}}`)
  const image = await scene.job({ ...scene.cluster.build('app:1', sizeBytes), isImport })
  scene.cluster.isRegistryUp = false
  await scene.cluster.pass(2 * dayMs, hourMs)
  return { ...scene, image }
}

describe('after their period, in an outage, copies', () => {
  it('outlast a shutdown of all nodes, and end once the registry works', async () => {
    const { cluster, image, copiesOf } = await overdue(2)
    for (const node of cluster.nodes) node.stop()
    await cluster.pass(300 * dayMs, dayMs)
    for (const node of cluster.nodes) node.start()
    await cluster.pass(5 * minuteMs)
    assert.deepEqual([copiesOf(image), leaseDays(cluster)], [[2], [365, 365]])
    cluster.isRegistryUp = true
    await cluster.pass(12 * minuteMs)
    assert.deepEqual([copiesOf(image), cluster.reportedLosses()], [[0], []])
  })

  it('outlast their first lease, which is renewed once a month', async () => {
    const { cluster, image, copiesOf } = await overdue(1)
    const { renewals } = cluster.counts
    await cluster.pass(400 * dayMs, dayMs / 2)
    assert.deepEqual([copiesOf(image), cluster.counts.renewals - renewals], [[1], 13])
  })

  it('outlast the replacement of every node', async () => {
    const { cluster, image, copiesOf } = await overdue(2)
    for (const node of [...cluster.nodes]) {
      cluster.add()
      node.stop()
      await cluster.pass(2 * minuteMs)
    }
    assert.deepEqual(copiesOf(image), [2])
  })

  it('move away from a disk that fills up', async () => {
    const { cluster, image } = await overdue(2, { sizeBytes: 30, settings: 'copies: 1' })
    const [keeper = assert.fail()] = cluster.keepers(image)
    keeper.otherBytes += 835 - keeper.usedBytes()
    await cluster.pass(2 * minuteMs)
    assert.deepEqual(
      cluster.keepers(image),
      cluster.nodes.filter((node) => node !== keeper),
    )
  })

  it('stay if their image came from an archive', async () => {
    const { image, copiesOf } = await overdue(2, { isImport: true })
    assert.deepEqual(copiesOf(image), [2])
  })

  it('make way for no other image until the registry works', async () => {
    const { cluster, first, image, copiesOf } = await overdue(1, { sizeBytes: 60 })
    const next = cluster.build('next:1', 60)
    first.run(next)
    await cluster.pass(2 * hourMs, 10_000)
    assert.deepEqual(
      [copiesOf(image, next), first.reconciler?.state()?.short.find((one) => one.copies === 0)?.shortage],
      [[1, 0], 'no-space'],
    )
    cluster.isRegistryUp = true
    await cluster.pass(30 * minuteMs, 10_000)
    assert.deepEqual(copiesOf(image, next), [0, 1])
  })

  it('of an import make way for a running image, because its registry may never exist', async () => {
    const { cluster, first, image, copiesOf } = await overdue(1, { sizeBytes: 60, isImport: true })
    const next = cluster.build('next:1', 60)
    first.run(next)
    await cluster.pass(5 * minuteMs)
    assert.deepEqual([copiesOf(image, next), cluster.reportedLosses()], [[0, 1], [image.digest]])
  })
})

for (const isImport of [false, true])
  it(`within its period, the last copy of ${isImport ? 'an import' : 'an image'} is not displaced in an outage`, async () => {
    const { cluster, first, job, copiesOf } = start(1)
    const image = await job({ ...cluster.build('app:1', 60), isImport })
    cluster.isRegistryUp = false
    const next = cluster.build('next:1', 60)
    first.run(next)
    await cluster.pass(10 * minuteMs)
    assert.deepEqual(copiesOf(image, next), [1, 0])
  })

it('a copy outlasts its period while the registry fails only for its repository', async () => {
  const { cluster, job, copiesOf } = start(1, 'keepUsed: {enabled: true, period: 1d}')
  const images = await Array.fromAsync(['a', 'b', 'c'], (name) => job(cluster.build(`${name}:1`)))
  cluster.failing.add('b')
  await cluster.pass(2 * dayMs, hourMs)
  assert.deepEqual(copiesOf(...images), [0, 1, 0])
})

it('an image from a bundle outlasts the bundle and its node', async () => {
  const { cluster, first, job, copiesOf } = start(3)
  const image = await job({ ...cluster.build('bundled:1'), isImport: true })
  first.stop()
  await cluster.pass(2 * minuteMs)
  assert.deepEqual(copiesOf(image), [2])
})

it('a short lease from an earlier release is replaced, and a lease ends a year after Starling is gone', async () => {
  const { cluster, first, job } = start(1)
  await job(cluster.build('app:1'))
  first.stop()
  for (const held of first.copies.values())
    held.copy = { ...held.copy, untilMs: cluster.clock.wallMs() + hourMs }
  first.start()
  await cluster.pass(10_000)
  first.stop()
  assert.deepEqual(leaseDays(cluster), [365])
  await cluster.pass(365 * dayMs, dayMs)
  assert.equal(first.copies.size, 0)
})

it("a rule's copies stay while their nodes cannot reach a server, even if their last use is long ago", async () => {
  const { cluster, job, copiesOf } = start(
    3,
    '{keep: [{images: r.test, copies: 3}], keepUsed: {enabled: true}}',
  )
  const image = await job(cluster.build('app:1'))
  cluster.policy = { ...cluster.policy, rules: undefined, awaitsRules: true }
  for (const { reconciler } of cluster.nodes) reconciler?.settingsChanged()
  await cluster.pass(60 * dayMs, dayMs)
  assert.deepEqual(copiesOf(image), [3])
})
