import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { PrefetchCluster } from '../../../lib/images/prefetch/plan/cluster.ts'
import { stalledMs } from '../../../lib/images/prefetch/plan/planner.ts'
import { fc } from '../../support/fast-check.ts'
import { MarkGossip } from './gossip.ts'
import { buildDigest, PlannedNode, type RunningPod } from './planned-node.ts'

const app = (tag: string) => `registry.test/team/app:${tag}`
const version = (tag: string, more: Partial<RunningPod> = {}): RunningPod => ({
  images: [app(tag)],
  revision: tag,
  ...more,
})

/** Nodes that have run a pod for a minute. */
async function running(pod: RunningPod, count = 3, more: Partial<PrefetchCluster> = {}) {
  const gossip = new MarkGossip(Array(count).fill(0))
  const nodes = Array.from({ length: count }, (_, index) => new PlannedNode(index, gossip, more))
  const node = (index: number) => nodes[index] ?? assert.fail()
  /** Lets time pass, and then the nodes settle. */
  function settle(afterMs = 0): void {
    gossip.advance(afterMs)
    for (let round = 0, isQuiet = false; !isQuiet; round++) {
      assert.ok(round < 200, 'the announcements settle')
      const waitMs = Math.min(...nodes.map((one) => one.plan().validMs))
      isQuiet = !gossip.advance(waitMs < 30_000 ? waitMs : 0) && waitMs >= 30_000
    }
  }
  async function replace(index: number, ...pods: RunningPod[]): Promise<void> {
    gossip.advance(1000)
    await node(index).run(...pods)
    settle()
  }
  for (const index of nodes.keys()) await replace(index, pod)
  settle(60_000)
  const wanted = (index: number) => [
    ...new Set(
      node(index)
        .plan()
        .wanted.flatMap(({ digest, mayStart }) => (mayStart ? digest : [])),
    ),
  ]
  return { gossip, node, settle, replace, wanted }
}

for (const kind of ['DaemonSet', 'StatefulSet', 'Deployment'] as const)
  it(`the other nodes of a ${kind} want the build of its first updated pod`, async () => {
    const { replace, wanted, node } = await running(version('1', { kind }))
    assert.deepEqual(wanted(1), [])
    await replace(0, version('2', { kind }))
    assert.deepEqual([0, 1, 2].map(wanted), [[], [buildDigest(app('2'))], [buildDigest(app('2'))]])
    assert.partialDeepStrictEqual(node(1).plan().wanted, [
      { workload: `${kind} default/app`, repository: 'team/app', snapshotter: 'overlayfs' },
    ])
  })

it("a Deployment's single replica triggers nothing when it moves to another node", async () => {
  const { replace, wanted, node } = await running(version('1', { kind: 'Deployment' }), 2)
  node(0).replicas = 1
  await replace(0, version('2', { kind: 'Deployment' }))
  assert.deepEqual([node(0).plan().marks, wanted(1)], [[], []])
})

it('a node prefetches only for the selected kinds', async () => {
  const { replace, wanted, node } = await running(version('1', { kind: 'Deployment' }))
  node(1).kinds = ['DaemonSet', 'StatefulSet']
  await replace(0, version('2', { kind: 'Deployment' }))
  assert.deepEqual([wanted(1), wanted(2)], [[], [buildDigest(app('2'))]])
})

it('a workload has left a node once the API server lists no pod there, not even a pending one', async () => {
  const { gossip, node } = await running(version('1'), 1)
  const [{ known, api }, workload] = [node(0), 'DaemonSet default/app']
  async function after(seconds: number, ...pods: RunningPod[]) {
    await node(0).run(...pods)
    api.requests.length = 0
    await known.follow([workload])
    gossip.advance(seconds * 1000)
    await known.follow([workload])
    return { hasLeft: known.hasLeft(workload), requests: api.requests.length }
  }
  assert.deepEqual(await after(30, version('1')), { hasLeft: false, requests: 0 })
  assert.deepEqual(await after(10), { hasLeft: false, requests: 0 })
  assert.deepEqual(await after(30, version('2', { running: [] })), { hasLeft: false, requests: 1 })
  assert.deepEqual(await after(30), { hasLeft: true, requests: 1 })
  assert.deepEqual(await after(30), { hasLeft: true, requests: 0 })
  assert.deepEqual(await after(0, version('1')), { hasLeft: false, requests: 0 })
})

it('each changed image of a pod is wanted, also by digest and from another registry', async () => {
  const byDigest = (seed: string) => `other.test/init:any@${buildDigest(seed)}`
  const { replace, wanted } = await running({
    images: [byDigest('a'), app('1'), app('tools')],
    revision: '1',
  })
  await replace(0, { images: [byDigest('b'), app('2'), app('tools')], revision: '2' })
  assert.deepEqual(wanted(1), [buildDigest(app('2')), buildDigest('b')])
})

it('a restart on a moved tag counts only if the nodes will pull the tag again', async () => {
  for (const [pullPolicy, expected] of [
    ['Always', [buildDigest('moved')]],
    ['IfNotPresent', []],
  ] as const) {
    const { replace, wanted } = await running(version('main', { pullPolicy }))
    await replace(
      0,
      version('main', { pullPolicy, revision: 'restarted', running: [`${app('main')}#moved`] }),
    )
    assert.deepEqual(wanted(1), expected)
  }
})

it('a rollback reverses the direction', async () => {
  const { replace, wanted } = await running(version('1'), 4)
  for (const index of [0, 1]) await replace(index, version('2'))
  await replace(0, version('1'))
  assert.deepEqual([0, 1, 2, 3].map(wanted), [[], [buildDigest(app('1'))], [], []])
})

it('a build triggers nothing unless it updates the same workload', async () => {
  for (const other of [
    { workload: 'other' },
    { namespace: 'other' },
    { kind: 'StatefulSet' },
    { revision: '1', pullPolicy: 'Always' },
  ] as const) {
    const { replace, wanted } = await running(version('1'))
    await replace(0, version('2', other))
    assert.deepEqual(wanted(1), [], JSON.stringify(other))
  }
})

it('a namespace that copies the name and labels of a Deployment triggers nothing, in either direction', async () => {
  const { replace, wanted } = await running(version('1', { kind: 'Deployment' }))
  await replace(2, version('copy', { kind: 'Deployment', namespace: 'other' }))
  assert.deepEqual(wanted(1), [])
  await replace(0, version('2', { kind: 'Deployment' }))
  assert.deepEqual([wanted(1), wanted(2)], [[buildDigest(app('2'))], []])
})

it('a repository that the workload does not run on a node reaches it only if the build is public', async () => {
  const added = 'registry.test/team/added:1'
  for (const isPublic of [true, false]) {
    const { replace, wanted } = await running(version('1'), 3, {
      isPublic: () => isPublic,
      repositoriesOf: () => ['team/alias', 'team/added'],
    })
    await replace(0, { images: [app('1'), added], revision: '2' })
    assert.deepEqual(wanted(1), isPublic ? [buildDigest(added)] : [])
    // Naming the repository in the spec, or running it in another workload, is not enough.
    await replace(
      1,
      { images: [added], running: [`${app('1')}#${app('1')}`], revision: '1' },
      { images: [added], running: [`${added}#old`], revision: '1', workload: 'other' },
    )
    await replace(0, { images: [added], revision: '3', pullPolicy: 'Always' })
    assert.deepEqual(wanted(1), isPublic ? [buildDigest(added)] : [])
  }
})

it('a pod announces no build that its spec does not name, or that its node does not share', async () => {
  const patched = await running(version('1'))
  await patched.replace(0, version('2', { running: [`${app('other')}#other`] }))
  assert.deepEqual(patched.wanted(1), [])
  for (const more of [{ offers: () => false }, { isExcluded: () => true }]) {
    const { replace, wanted } = await running(version('1'), 3, more)
    await replace(0, version('2'))
    assert.deepEqual(wanted(1), [])
  }
})

it('a build stays wanted while its pod is replaced, but no new prefetch starts', async () => {
  const { replace, node, settle } = await running(version('1'))
  await replace(0, version('2'))
  await replace(1)
  assert.deepEqual(
    node(1)
      .plan()
      .wanted.map(({ mayStart }) => mayStart),
    [false],
  )
  settle(600_000)
  assert.deepEqual(node(1).plan().wanted, [])
})

it('an update ends with its last pod, or after an hour without a new one', async () => {
  const { replace, wanted, settle, node } = await running(version('1'), 4)
  await replace(0, version('2'))
  await replace(0)
  assert.deepEqual(wanted(3), [])
  for (const index of [0, 1, 2]) {
    await replace(index, version('2'))
    settle(stalledMs - 60_000)
    assert.equal(wanted(3).length, 1)
  }
  settle(60_000)
  for (const index of [0, 2, 3])
    assert.deepEqual(node(index).plan(), { marks: [], wanted: [], validMs: Infinity })
})

it('another updated node takes over when the announcing one is gone', async () => {
  const { replace, wanted, node } = await running(version('1'), 4)
  for (const index of [0, 1, 2]) await replace(index, version('2'))
  assert.deepEqual(
    [0, 1, 2].map((index) => node(index).plan().marks.length > 0),
    [true, false, false],
  )
  await replace(0)
  assert.deepEqual(wanted(3), [buildDigest(app('2'))])
})

it('after any history, the announcements settle, and all outdated nodes want the newest build', async () => {
  const step = fc.record({
    index: fc.nat(5),
    tag: fc.constantFrom('1', '2', '3'),
    afterMs: fc.constantFrom(0, 400_000),
  })
  await fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 8 }), async (steps) => {
      const { replace, wanted, settle } = await running(version('1'), 6)
      const tags = Array(6).fill('1')
      for (const { index, tag, afterMs } of steps) {
        settle(afterMs)
        await replace(index, version(tag))
        tags[index] = tag
        assert.deepEqual(
          [...tags.keys()].map(wanted),
          tags.map((own) => (own === tag ? [] : [buildDigest(app(tag))])),
        )
      }
    }),
    { numRuns: 40 },
  )
})

it('a node sends one read for its existing pods, one for each new pod, and none while it is idle', async () => {
  const node = new PlannedNode(0, new MarkGossip([0]))
  await node.run(version('1'), version('1', { workload: 'other' }))
  await node.list()
  await node.run(version('2'))
  await node.list()
  assert.deepEqual(node.api.requests, [
    'GET /api/v1/pods?fieldSelector=spec.nodeName=node,status.phase!=Succeeded,status.phase!=Failed&limit=250&resourceVersion=0',
    'GET /api/v1/namespaces/default/pods?fieldSelector=spec.nodeName=node,metadata.name=pod-0-3&limit=250',
  ])
})
