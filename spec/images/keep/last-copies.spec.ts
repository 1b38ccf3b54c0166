import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseReference } from '../../../lib/base/core/reference.ts'
import { keepProblems } from '../../../lib/images/keep/status.ts'
import { minuteMs } from './histories/simulated-cluster.ts'
import type { SimulatedNode } from './histories/simulated-node.ts'
import { start } from './histories/start.ts'

const hourMs = 60 * minuteMs

function fillTo(node: SimulatedNode, percent: number): void {
  node.otherBytes += 10 * percent - node.usedBytes()
}

describe('the order of value', () => {
  it('keeps both copies of a running build, and then one of each later build that ran once', async () => {
    const { cluster, first, copiesOf } = start(2)
    const [prod, ...later] = ['prod', 1, 2, 3, 4].map((tag) => cluster.build(`app:${tag}`, 30))
    assert.ok(prod)
    first.run(prod)
    for (const image of later) {
      await cluster.pass(minuteMs)
      first.run(image)
      first.running.delete(image.digest)
      first.reportUse()
    }
    await cluster.pass(5 * minuteMs)
    assert.deepEqual([copiesOf(prod, ...later), cluster.reportedLosses()], [[2, 1, 1, 1, 1], []])
  })

  it("gives an idle image's last copy to a running image's second, and reports the loss until the image runs again", async () => {
    const { cluster, first, job, copiesOf } = start(2)
    const [idle, running] = [await job(cluster.build('idle:1', 60)), cluster.build('running:1', 60)]
    first.run(running)
    await cluster.pass(2 * minuteMs)
    for (const node of cluster.nodes) {
      node.stop()
      node.start()
    }
    await cluster.pass(2 * minuteMs)
    assert.deepEqual([copiesOf(idle, running), cluster.reportedLosses()], [[0, 2], [idle.digest]])
    const lost = cluster.nodes.flatMap(({ losses }) => losses?.list() ?? [])
    const problems = keepProblems({ copies: 0, usedBytes: 0, budgetBytes: 0, short: [], lost })
    assert.deepEqual(
      problems.map(({ code }) => code),
      ['LAST_COPY_LOST'],
    )
    first.run(idle)
    await cluster.pass(2 * minuteMs)
    assert.deepEqual([copiesOf(idle, running), cluster.reportedLosses()], [[1, 1], []])
  })

  it('lets the replacement of an absent keeper displace a last copy only after an hour', async () => {
    const { cluster, first, copiesOf } = start(3)
    const [running, idle] = [cluster.build('running:1', 60), cluster.build('idle:1', 60)]
    first.run(running)
    await cluster.pass(minuteMs)
    const third = cluster.nodes.find(({ copies }) => copies.size === 0) ?? assert.fail()
    third.run(idle)
    third.drain()
    await cluster.pass(minuteMs)
    cluster.keepers(running)[1]?.stop()
    await cluster.pass(59 * minuteMs, 10_000)
    assert.deepEqual(copiesOf(running, idle), [1, 1])
    await cluster.pass(20 * minuteMs, 5000)
    assert.deepEqual(copiesOf(running, idle), [2, 0])
  })

  it('applies a minute after a restart', async () => {
    const { cluster, first, job, copiesOf } = start(1)
    const [idle, running] = [await job(cluster.build('idle:1', 60)), cluster.build('running:1', 60)]
    first.stop()
    first.start()
    first.run(running)
    await cluster.pass(2 * minuteMs)
    assert.deepEqual(copiesOf(idle, running), [0, 1])
  })

  it('counts an image as running while the node that ran it is away', async () => {
    const { cluster, job, copiesOf } = start(1)
    const runner = cluster.add()
    const prod = cluster.build('app:prod', 60)
    runner.run(prod)
    await cluster.pass(minuteMs)
    runner.stop()
    await cluster.pass(2 * minuteMs)
    assert.deepEqual(copiesOf(prod, await job(cluster.build('app:2', 60))), [1, 0])
  })
})

describe('on nearly full disks', () => {
  for (const isGossipStalled of [false, true]) {
    it(`only one of two keepers releases its copy, ${isGossipStalled ? 'with outdated marks' : 'in the same moment'}`, async () => {
      const { cluster, job, copiesOf } = start(2)
      const image = await job(cluster.build('app:1', 30))
      cluster.isGossipStalled = isGossipStalled
      for (const node of cluster.nodes) {
        fillTo(node, 83)
        if (isGossipStalled) await cluster.pass(4000)
      }
      await cluster.pass(hourMs, 10_000)
      assert.deepEqual(copiesOf(image), [1])
    })
  }

  for (const copies of [1, 2]) {
    it(`the last of ${copies} moves to a node with space`, async () => {
      const { cluster, job } = start(copies, `keepUsed: {enabled: true, copies: ${copies}}`)
      const image = await job(cluster.build('app:1', 30))
      for (const node of cluster.nodes) fillTo(node, 83)
      const free = cluster.add()
      await cluster.pass(20_000)
      assert.deepEqual(
        cluster.keepers(image).map((node) => node === free),
        [true],
      )
    })
  }

  async function startWithUnusedImages(settings?: string) {
    const started = start(2, settings)
    const image = await started.job(started.cluster.build('app:1', 80))
    for (const node of started.cluster.nodes) node.pull(started.cluster.build('unused:1', 90))
    await started.cluster.pass(8 * minuteMs)
    return { ...started, image }
  }

  it('a node releases nothing before it has listed its containers, or after that has failed', async () => {
    const { cluster, image } = await startWithUnusedImages()
    for (const node of cluster.nodes) {
      fillTo(node, 84.8)
      node.stop()
      node.listingDelayMs = 10_000
      node.start()
      await cluster.pass(20_000)
      node.isListingBroken = true
      node.reportUse()
      await cluster.pass(20_000)
    }
    assert.deepEqual([cluster.keepers(image).length, cluster.counts.copies], [2, 2])
  })

  for (const [evictionPercent, below, above] of [
    [85, 89.9, 90.1],
    [94, 95.8, 96.1],
  ] as const) {
    it(`with eviction at ${evictionPercent} %, the kubelet collects first at ${below} %, and copies go at ${above} %`, async () => {
      const { cluster, image, copiesOf } = await startWithUnusedImages(
        `keepUsed: {enabled: true, evictionPercent: ${evictionPercent}}`,
      )
      const seen = []
      const short = []
      // Deleting the copies frees a little space, so the disk is filled again.
      for (const percent of [below, above, above]) {
        for (const node of cluster.nodes) {
          node.isKubeletLate = true
          fillTo(node, percent)
        }
        await cluster.pass(4000)
        seen.push(...copiesOf(image))
        short.push(cluster.nodes[0]?.reconciler?.state()?.isDiskShort)
      }
      assert.deepEqual([seen, cluster.reportedLosses()], [[2, 0, 0], [image.digest]])
      assert.deepEqual(short, [false, false, true])
    })
  }
})

it('a node reports a short disk from the usage at which it deletes copies, also without any, until space is freed', async () => {
  const { cluster, first, job, copiesOf } = start(2)
  const image = await job(cluster.build('app:1', 10))
  const seen = []
  for (const percent of [70, 87, 87, 70]) {
    fillTo(first, percent)
    await cluster.pass(20_000)
    seen.push(first.reconciler?.state()?.isDiskShort)
    if (percent === 87) assert.deepEqual(copiesOf(image), [1])
  }
  assert.deepEqual(seen, [false, true, true, false])
})

it('a smaller budget moves a last copy, and releases one that fits nowhere', async () => {
  const { cluster, job, copiesOf } = start(1)
  const images = []
  for (const size of [20, 21, 45]) images.push(await job(cluster.build(`app${size}:1`, size)))
  cluster.configure('keepUsed: {enabled: true, budget: 30B}')
  cluster.add()
  await cluster.pass(5 * minuteMs)
  assert.deepEqual([copiesOf(...images), cluster.reportedLosses()], [[1, 1, 0], [images[2]?.digest]])
})

it('another node reports an image whose keepers are down, but neither a restart nor a removal', async () => {
  const { cluster, job } = start(5)
  const image = await job(cluster.build('app:1'))
  const keepers = cluster.keepers(image)
  const seen: number[] = []
  async function after(durationMs: number, change: (node: SimulatedNode) => void = () => {}) {
    keepers.forEach(change)
    await cluster.pass(durationMs)
    seen.push(cluster.reportedLosses().length)
  }
  await after(30_000, (node) => node.stop())
  await after(minuteMs)
  await after(2 * minuteMs, (node) => node.start())
  await after(2 * minuteMs, (node) => {
    node.copies.clear()
    node.storeChanged()
  })
  assert.deepEqual(seen, [0, 1, 0, 0])
})

describe('a private copy that has no space to be masked', () => {
  /** Restarts the nodes, with all images private from then on. */
  function turnPrivate(cluster: ReturnType<typeof start>['cluster'], full: SimulatedNode) {
    fillTo(full, 81.5)
    for (const node of cluster.live()) node.stop()
    cluster.isPrivate = true
    for (const node of cluster.nodes) node.start()
  }
  const codesOf = ({ reconciler }: SimulatedNode) => keepProblems(reconciler?.state()).map(({ code }) => code)

  it('is reported, and deleted if no other node can take it', async () => {
    const { cluster, first, job, copiesOf } = start(1)
    const image = await job(cluster.build('app:1', 90))
    turnPrivate(cluster, first)
    await cluster.pass(4000)
    assert.deepEqual([copiesOf(image), codesOf(first)[0]], [[1], 'PRIVATE_COPY_EXPOSED'])
    await cluster.pass(3.5 * minuteMs)
    assert.deepEqual([copiesOf(image), cluster.counts.renewals], [[0], 0])
    assert.equal(cluster.reportedLosses().length, 1)
    assert.ok(!codesOf(first).includes('PRIVATE_COPY_EXPOSED'))
  })

  for (const [title, copies] of [
    ['goes if another node keeps the image', 2],
    ['moves if it is the last one', 1],
  ] as const)
    it(title, async () => {
      const { cluster, job, copiesOf } = start(2, `keepUsed: {enabled: true, copies: ${copies}}`)
      const image = await job(cluster.build('app:1', 90))
      const [full] = cluster.keepers(image)
      assert.ok(full)
      turnPrivate(cluster, full)
      await cluster.pass(minuteMs)
      assert.deepEqual([full.copies.size, copiesOf(image), cluster.reportedLosses()], [0, [1], []])
    })

  it('stays if it is the last one, and a copy that another node keeps can free the space', async () => {
    const { cluster, first, job, copiesOf } = start(2)
    const [, second] = cluster.nodes
    assert.ok(second)
    const redundant = await job(cluster.build('other:1', 8))
    fillTo(second, 75)
    const last = await job(cluster.build('app:1', 90))
    assert.deepEqual(copiesOf(last, redundant), [1, 2])
    turnPrivate(cluster, first)
    await cluster.pass(minuteMs)
    assert.deepEqual([copiesOf(last, redundant), cluster.reportedLosses()], [[1, 1], []])
    assert.deepEqual(cluster.keepers(last), [first])
  })
})

it('another node counts an image without a copy while its only node is down, and warns of no lost copy', async () => {
  const { cluster, first } = start(3, 'keepUsed: {enabled: true, exclude: [r.test/app]}')
  const image = cluster.build('app:1')
  first.run(image)
  const vanishedAfter = async (durationMs: number) => {
    await cluster.pass(durationMs)
    return new Set(
      cluster.live().flatMap(({ losses }) => losses?.vanished().map(({ digest }) => digest) ?? []),
    ).size
  }
  const seen = [await vanishedAfter(minuteMs)]
  first.stop()
  seen.push(await vanishedAfter(25_000), await vanishedAfter(hourMs), cluster.reportedLosses().length)
  first.start()
  seen.push(await vanishedAfter(minuteMs))
  assert.deepEqual(seen, [0, 1, 1, 0, 0])
})

it('the removal of a lost image ends its report for good, even before the loss is certain', async () => {
  for (const downMs of [25_000, 2 * minuteMs]) {
    const { cluster, job } = start(5)
    const image = await job(cluster.build('app:1'))
    for (const node of cluster.keepers(image)) node.stop()
    await cluster.pass(downMs)
    for (const { losses } of cluster.live()) {
      assert.equal(await losses?.forget(parseReference(`r.test/other@${image.digest}`)), false)
      await losses?.forget(parseReference(`r.test/app@${image.digest}`))
    }
    await cluster.pass(2 * minuteMs)
    assert.deepEqual([cluster.reportedLosses(), cluster.live().flatMap((node) => node.savedLosses)], [[], []])
  }
})

it("a rule's last copy follows evictionPercent while keepUsed is off", async () => {
  const { cluster, first, job, copiesOf } = start(
    1,
    '{keep: [{images: r.test, copies: 1}], keepUsed: {evictionPercent: 95}}',
  )
  const image = await job(cluster.build('app:1', 30))
  // The simulated kubelet would evict at 85 %.
  first.isKubeletLate = true
  const seen = []
  for (const percent of [91, 98]) {
    fillTo(first, percent)
    await cluster.pass(10 * minuteMs)
    seen.push(...copiesOf(image))
  }
  assert.deepEqual(seen, [1, 0])
})
