import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ClaimedError } from '../../../lib/images/keep/completion.ts'
import { LocalImages } from '../../../lib/images/keep/plan/local-images.ts'
import { keepProblems, keepView } from '../../../lib/images/keep/status.ts'
import { keptCopy } from '../../support/fixtures.ts'
import { dayMs, minuteMs, type SimulatedCluster } from './histories/simulated-cluster.ts'
import type { SimulatedNode } from './histories/simulated-node.ts'
import { start } from './histories/start.ts'

const hourMs = 60 * minuteMs
const namesOf = (nodes: readonly SimulatedNode[]) => nodes.map(({ record }) => record.name)
const shortages = ({ nodes }: SimulatedCluster) =>
  nodes
    .flatMap(({ reconciler }) => keepView('', reconciler?.state())?.missing ?? [])
    .map(({ reason }) => reason)

it('reports a plan that keeps failing, until one succeeds', async (t) => {
  const { cluster, first, copiesOf } = start(2)
  const codes = () => first.reconciler?.problems().map(({ code }) => code)
  const broken = t.mock.method(LocalImages.prototype, 'takeChanged', () => assert.fail('a bug'))
  const image = cluster.build('app:1')
  first.run(image)
  await cluster.pass(minuteMs / 2)
  assert.deepEqual(codes(), [])
  await cluster.pass(minuteMs)
  assert.deepEqual(codes(), ['COPYING_FAILED'])
  broken.mock.restore()
  await cluster.pass(minuteMs)
  assert.deepEqual([codes(), copiesOf(image)], [[], [2]])
})

describe('the placement of kept copies', () => {
  it('needs no transfer for an image that runs on many nodes', async () => {
    const { cluster } = start(8)
    const image = cluster.build('app:1')
    for (const node of cluster.nodes.slice(3)) node.run(image)
    await cluster.pass(5 * minuteMs)
    assert.deepEqual([cluster.counts.copies, cluster.counts.downloads], [2, 0])
  })

  it('puts one copy on a long-lived node', async () => {
    const { cluster } = start(4)
    const image = cluster.build('app:1')
    for (const node of cluster.nodes) node.run(image)
    const old = cluster.add({ ageMs: dayMs })
    await cluster.pass(minuteMs)
    assert.deepEqual(
      cluster.keepers(image).map((node) => node === old),
      [false, true],
    )
  })

  it("stays in the holder's zone unless crossZones is set", async () => {
    const { cluster, job, copiesOf } = start(1)
    cluster.add({ zone: 'far', ageMs: dayMs })
    const image = await job(cluster.build('app:1'))
    assert.deepEqual([copiesOf(image), shortages(cluster)], [[1], ['other-zones']])
    assert.deepEqual(keepProblems(cluster.nodes[0]?.reconciler?.state()), [])
    cluster.configure('keepUsed: {enabled: true, crossZones: true}')
    await cluster.pass(minuteMs)
    assert.deepEqual([copiesOf(image), shortages(cluster)], [[2], []])
  })

  for (const place of ['its node', 'a peer'])
    it(`copies an incomplete image within a minute of its last layer's arrival on ${place}`, async () => {
      const { cluster, first, copiesOf } = start(3)
      const image = cluster.build('app:1')
      first.discarded.add(image.blobs.at(-1)?.digest ?? assert.fail())
      first.run(image)
      await cluster.pass(22 * minuteMs, 10_000)
      assert.deepEqual([copiesOf(image), shortages(cluster)], [[0], ['incomplete']])
      if (place === 'a peer') cluster.nodes[1]?.pull(cluster.build('other:1'))
      else {
        first.discarded.clear()
        first.storeChanged()
      }
      await cluster.pass(minuteMs)
      assert.deepEqual([copiesOf(image), shortages(cluster)], [[2], []])
    })

  it("reports no shortage while a copy waits for another node's download of its layers", async () => {
    const { cluster, first, copiesOf } = start(2)
    const image = cluster.build('app:1')
    const claimed = Promise.reject(new ClaimedError(keptCopy({})))
    await assert.rejects(claimed)
    cluster.write = claimed
    first.run(image)
    await cluster.pass(minuteMs)
    assert.deepEqual([copiesOf(image), shortages(cluster)], [[0], []])
    cluster.write = undefined
    await cluster.pass(minuteMs)
    assert.deepEqual(copiesOf(image), [2])
  })

  it('copies nothing for a restart of 30 s, replaces a lost copy within a minute, and releases the surplus', async () => {
    const { cluster, first, job, copiesOf } = start(4)
    const image = await job(cluster.build('app:1'))
    for (const restarted of [...cluster.nodes.map((node) => [node]), cluster.nodes]) {
      for (const node of restarted) node.stop()
      await cluster.pass(30_000)
      for (const node of restarted) {
        node.start()
        await cluster.pass(6000)
      }
    }
    assert.equal(cluster.counts.copies, 2)
    first.stop()
    await cluster.pass(minuteMs)
    assert.deepEqual(copiesOf(image), [2])
    first.start()
    await cluster.pass(4 * minuteMs)
    assert.deepEqual(copiesOf(image), [2])
  })

  it("creates a job's first copy while many downloads are waiting", async () => {
    const { cluster, job, copiesOf } = start(2)
    const transfer = Promise.withResolvers<void>()
    cluster.transfer = transfer.promise
    for (let index = 0; index < 80; index++) cluster.nodes[index % 2]?.run(cluster.build(`app${index}:1`, 1))
    await cluster.pass(20_000)
    const image = await job(cluster.build('job:1'))
    assert.deepEqual(copiesOf(image), [1])
    transfer.resolve()
    await cluster.pass(20_000)
    assert.deepEqual(copiesOf(image), [2])
  })

  it('creates a first copy while many others wait to be rewritten', async () => {
    const { cluster, first, copiesOf } = start(1)
    for (let index = 0; index < 40; index++) first.run(cluster.build(`app${index}:1`, 1))
    first.drain()
    await cluster.pass(10_000)
    first.collect()
    // The simulated store masks nothing, so the rewrites never end.
    cluster.isPrivate = true
    const image = cluster.build('job:1')
    first.run(image)
    await cluster.pass(6000)
    assert.deepEqual(copiesOf(image), [1])
  })

  it('does not undo a removal that reaches the nodes in turn', async () => {
    const { cluster, job, copiesOf } = start(2)
    const image = await job(cluster.build('app:1'))
    for (const node of cluster.nodes) {
      node.copies.clear()
      node.storeChanged()
      await cluster.pass(2 * minuteMs)
    }
    assert.deepEqual(copiesOf(image), [0])
    assert.deepEqual(copiesOf(await job(image)), [2])
  })

  it('applies the first matching rule to images that never ran, across zones and within keepBudget', async () => {
    const rules = 'keep: [{images: r.test/app/web, copies: 3}, {images: R.test/app/*, copies: 2}]'
    const { cluster, first, copiesOf } = start(3, `${rules}\nkeepBudget: 50B`)
    const far = cluster.add({ zone: 'far' })
    const api = cluster.build('app/api:1')
    const images = [
      api,
      cluster.build('app/web:1'),
      cluster.build('application:1'),
      cluster.build('app/big:1', 60),
    ]
    for (const image of images) first.pull(image)
    await cluster.pass(minuteMs)
    assert.deepEqual([copiesOf(...images), shortages(cluster)], [[2, 3, 0, 0], ['no-space']])
    assert.deepEqual(namesOf(cluster.keepers(api)), namesOf([first, far]))
    first.collect()
    await cluster.pass(50 * dayMs, dayMs)
    assert.deepEqual(copiesOf(...images), [2, 3, 0, 0])
    for (const { copy } of far.copies.values()) assert.ok(copy.untilMs > cluster.clock.wallMs())
  })
})

describe('a kept copy', () => {
  it('lasts for the period after the last use on any node, which copying does not prolong', async () => {
    const { cluster, first, job, copiesOf } = start(3)
    const [once, always] = [await job(cluster.build('once:1')), await job(cluster.build('always:1'))]
    cluster.add().run(always)
    await cluster.pass(30 * dayMs, 3 * hourMs)
    first.stop()
    await cluster.pass(5 * dayMs, 3 * hourMs)
    assert.deepEqual(copiesOf(once, always), [2, 2])
    await cluster.pass(dayMs, hourMs)
    assert.deepEqual(copiesOf(once, always), [0, 2])
    assert.ok(cluster.counts.renewals <= 2 * 4 * 37, `${cluster.counts.renewals} renewals`)
  })

  it('ends with an exclusion, and with the setting', async () => {
    const { cluster, job, copiesOf } = start(2)
    const images = [await job(cluster.build('ci/app:1')), await job(cluster.build('app:1'))]
    cluster.configure('keepUsed: {enabled: true, exclude: [r.test/ci]}')
    await cluster.pass(4000)
    assert.deepEqual(copiesOf(...images), [0, 2])
    cluster.configure('keepUsed: {enabled: false}')
    await cluster.pass(4000)
    assert.deepEqual(copiesOf(...images), [0, 0])
  })

  it('records a tag that its build had lost before the first plan', async (t) => {
    const { cluster, job } = start(2)
    const viewOf = cluster.viewOf.bind(cluster)
    const formerTags = () => [{ tag: 'moved', atMs: 5000 }]
    t.mock.method(cluster, 'viewOf', (node: SimulatedNode) => ({ ...viewOf(node), formerTags }))
    const image = await job(cluster.build('app:1'))
    assert.deepEqual(cluster.keptUnder('r.test/app:moved'), [image.digest])
  })

  it('has its tag only while no node has a newer build', async () => {
    const { cluster, job } = start(3)
    const [old, next] = [await job(cluster.build('app:1')), await job(cluster.build('app:1'))]
    assert.deepEqual(cluster.keptUnder(old.name), [next.digest])
    const passive = cluster.add({ isPassive: true })
    passive.pull(cluster.build('app:1'))
    await cluster.pass(4000)
    assert.deepEqual(cluster.keptUnder(old.name), [])
    passive.collect()
    await cluster.pass(10_000)
    assert.deepEqual(cluster.keptUnder(old.name), [next.digest])
    await job(old)
    assert.deepEqual(cluster.keptUnder(old.name), [old.digest])
  })
})

describe('the space for kept copies', () => {
  it("comes from a repository's older builds first, and then from the least recently used", async () => {
    const { cluster, job, copiesOf } = start(1)
    const images = ['idle:1', 'app:1', 'app:2', 'web:1', 'api:1'].map((name) => cluster.build(name, 30))
    const seen = []
    for (const image of images) {
      await job(image)
      await cluster.pass(dayMs, dayMs)
      seen.push(copiesOf(...images).join(''))
    }
    assert.deepEqual(seen, ['10000', '11000', '11100', '10110', '00111'])
  })

  it('is taken from no other copy while any node has some left', async () => {
    const { cluster, job, copiesOf } = start(6)
    const images = []
    for (const tag of [1, 2, 3]) images.push(await job(cluster.build(`app:${tag}`, 60)))
    assert.deepEqual(copiesOf(...images), [2, 2, 2])
  })

  it('causes no cycle if the running images exceed the budget', async () => {
    const { cluster } = start(2)
    for (let index = 0; index < 8; index++) {
      cluster.nodes[index % 2]?.run(cluster.build(`app${index % 5}:${index}`, 30))
      await cluster.pass(hourMs, minuteMs)
    }
    const { copies } = cluster.counts
    await cluster.pass(3 * dayMs, 10 * minuteMs)
    assert.equal(cluster.counts.copies, copies)
    assert.deepEqual(new Set(shortages(cluster)), new Set(['no-space']))
  })

  it('includes the images that the kubelet can collect, but never reaches its threshold', async () => {
    const { cluster, job, copiesOf } = start(1)
    const full = cluster.add()
    full.pull(cluster.build('unused:1', 100))
    full.otherBytes = 825 - full.usedBytes()
    await cluster.pass(8 * minuteMs)
    const images = [await job(cluster.build('small:1', 15)), await job(cluster.build('next:1', 15))]
    assert.deepEqual([copiesOf(...images), full.usedBytes()], [[2, 1], 840])
  })

  it('is released as the disk fills, except where that frees nothing', async () => {
    const { cluster, first, job, copiesOf } = start(1)
    const running = cluster.build('running:1', 20)
    const images = [running, await job(cluster.build('a:1', 30)), await job(cluster.build('b:1', 30))]
    first.run(running)
    await cluster.pass(minuteMs)
    const seen = new Set()
    for (first.otherBytes = 650; first.otherBytes < 800; first.otherBytes += 5) {
      await cluster.pass(2000)
      seen.add(copiesOf(...images).join(''))
    }
    assert.deepEqual([...seen], ['111', '101', '100'])
  })
})
