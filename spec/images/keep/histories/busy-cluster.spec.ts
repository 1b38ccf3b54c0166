import assert from 'node:assert/strict'
import { describe, it, type TestContext } from 'node:test'
import { keepProblems } from '../../../../lib/images/keep/status.ts'
import { minuteMs, type SimulatedCluster } from './simulated-cluster.ts'
import { diskBytes, type SimulatedNode } from './simulated-node.ts'
import { start } from './start.ts'

const stepMs = 2000

/** Runs jobs whose images take no space beyond their common layer. */
function runMany(cluster: SimulatedCluster, node: SimulatedNode, count: number) {
  const images = Array.from({ length: count }, (_, index) => cluster.build(`job-${index}:1`, 0))
  for (const image of images) node.run(image)
  return images
}

/** Returns the number of images whose marks the nodes look up in a period. */
async function imagesPlanned(t: TestContext, cluster: SimulatedCluster, periodMs: number): Promise<number> {
  const [viewOf, planned] = [cluster.viewOf.bind(cluster), new Set<string>()]
  const { mock } = t.mock.method(cluster, 'viewOf', (node: SimulatedNode) => ({
    ...viewOf(node),
    marked(mark: Parameters<ReturnType<typeof viewOf>['marked']>[0]) {
      planned.add(/@\S+/.exec(mark.text)?.[0] ?? '')
      return viewOf(node).marked(mark)
    },
  }))
  await cluster.pass(periodMs)
  mock.restore()
  return planned.difference(new Set([''])).size
}

describe('the first copy of an image', () => {
  it('is written while the masking of another copy hangs', async () => {
    const { cluster, first, job, copiesOf } = start(1)
    await job(cluster.build('earlier:1'))
    Object.assign(cluster, { isPrivate: true, rewrite: new Promise(() => {}) })
    await cluster.pass(stepMs)
    const image = cluster.build('app:1')
    first.run(image)
    await cluster.pass(stepMs)
    assert.deepEqual(copiesOf(image), [1])
  })

  it('is written in the next step, although slow plans delay all other changes', async (t) => {
    const { cluster, first, copiesOf } = start(2)
    await cluster.pass(minuteMs)
    // Each reading of the clock takes 50 ms.
    const { monotonicMs } = cluster.clock
    let spentMs = 0
    t.mock.method(cluster.clock, 'monotonicMs', () => {
      spentMs += 50
      return monotonicMs() + spentMs
    })
    first.reportUse()
    await cluster.pass(stepMs)
    const image = cluster.build('app:1')
    first.run(image)
    await cluster.pass(100, 100)
    assert.deepEqual(copiesOf(image), [1])
  })

  it('is written in the next step if its container was reported before the image', async () => {
    const { cluster, first, copiesOf } = start(1)
    const image = cluster.build('app:1')
    first.running.set(image.digest, cluster.clock.wallMs())
    first.reportUse()
    await cluster.pass(stepMs)
    first.pull(image)
    await cluster.pass(stepMs)
    assert.deepEqual(copiesOf(image), [1])
  })
})

describe('copies that no peer takes', () => {
  it('are not planned again on a node without peers, until one joins', async (t) => {
    const { cluster, first, copiesOf } = start(1)
    const images = runMany(cluster, first, 70)
    await cluster.pass(minuteMs)
    assert.equal(await imagesPlanned(t, cluster, 5 * minuteMs), 0)
    cluster.add()
    await cluster.pass(minuteMs)
    assert.deepEqual(new Set(copiesOf(...images)), new Set([2]))
  })

  it('cause one request in ten seconds, which delays neither a new image nor the recovery', async (t) => {
    const { cluster, first, copiesOf } = start(1)
    const full = Object.assign(cluster.add(), { otherBytes: 0.81 * diskBytes })
    const images = runMany(cluster, first, 70)
    await cluster.pass(minuteMs)
    const { mock } = t.mock.method(cluster, 'deliver')
    assert.ok((await imagesPlanned(t, cluster, minuteMs)) <= 7)
    assert.ok(mock.callCount() > 0 && mock.callCount() <= 6, `${mock.callCount()} requests`)

    const added = cluster.build('added:1', 0)
    first.run(added)
    await cluster.pass(4 * stepMs)
    const { shortage } =
      first.reconciler?.state()?.short.find(({ image }) => image.digest === added.digest) ?? {}
    assert.equal(shortage, 'no-space')

    full.otherBytes = 0
    await cluster.pass(2 * minuteMs)
    assert.deepEqual(new Set(copiesOf(added, ...images)), new Set([2]))
  })
})

it('a peer that fails briefly is no sign of missing layers', async (t) => {
  const { cluster, first, copiesOf } = start(2)
  const { mock } = t.mock.method(cluster, 'deliver', () => Promise.reject(new Error('overloaded')))
  const image = cluster.build('app:1')
  first.run(image)
  await cluster.pass(30_000)
  assert.ok(mock.callCount() > 0)
  assert.deepEqual(keepProblems(first.reconciler?.state()), [])
  mock.restore()
  await cluster.pass(2 * minuteMs)
  assert.deepEqual(copiesOf(image), [2])
})

describe('at the limit of copies', () => {
  function startLimited(nodes: number) {
    const scene = start(nodes)
    scene.cluster.policy = { ...scene.cluster.policy, maxCopies: 2 }
    const reports = () =>
      scene.cluster.nodes.flatMap(({ reconciler, losses }) =>
        keepProblems({ ...(reconciler?.state() ?? assert.fail()), lost: losses?.list() ?? [] }),
      )
    return { ...scene, reports }
  }

  function assertNamesLimit(problems: ReturnType<typeof keepProblems>, code: string): void {
    assert.deepEqual(new Set(problems.map((one) => one.code)), new Set([code]))
    assert.match(JSON.stringify(problems), /limit of copies.*keepUsed\.period.*keepUsed\.maxPerNode/)
    assert.doesNotMatch(JSON.stringify(problems), /budget/i)
  }

  it('a missing copy is reported with that limit', async () => {
    const { cluster, first, copiesOf, reports } = startLimited(2)
    const images = runMany(cluster, first, 3)
    await cluster.pass(3 * minuteMs)
    assert.deepEqual(copiesOf(...images).sort(), [1, 1, 2])
    assertNamesLimit(reports(), 'COPIES_MISSING')
  })

  it('an idle node applies a lower limit', async () => {
    const { cluster, job, copiesOf, reports } = startLimited(1)
    const images = [await job(cluster.build('a:1')), await job(cluster.build('b:1'))]
    await cluster.pass(minuteMs)
    cluster.policy = { ...cluster.policy, maxCopies: 1 }
    for (const { reconciler } of cluster.nodes) reconciler?.settingsChanged()
    await cluster.pass(minuteMs)
    assert.deepEqual(copiesOf(...images), [0, 1])
    assertNamesLimit(reports(), 'LAST_COPY_LOST')
  })

  it('a new image displaces a last copy only while its registry works, and the loss names that limit', async () => {
    const { cluster, first, job, copiesOf, reports } = startLimited(1)
    const images = [await job(cluster.build('a:1')), await job(cluster.build('b:1')), cluster.build('c:1')]
    cluster.isRegistryUp = false
    first.run(images[2] ?? assert.fail())
    await cluster.pass(2 * minuteMs)
    assert.deepEqual(copiesOf(...images), [1, 1, 0])
    assertNamesLimit(reports(), 'COPIES_MISSING')
    cluster.isRegistryUp = true
    await cluster.pass(10 * minuteMs)
    assert.deepEqual(copiesOf(...images), [0, 1, 1])
    assertNamesLimit(reports(), 'LAST_COPY_LOST')
  })
})
