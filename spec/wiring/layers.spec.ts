// The features that store layers outside a pull: retention, pre-pulls and prefetches.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { elapse } from '../support/elapse.ts'
import { createCluster } from './harness/cluster.ts'
import { becomes, changes, reloadsOn } from './harness/features.ts'
import type { PushedImage } from './harness/registry.ts'

const cluster = await createCluster()
const { registry } = cluster
// A role in a flight would delay the prefetches.
const a = await cluster.start('a', { flights: false })
const b = await cluster.start('b', { flights: false })
const reloads = reloadsOn(cluster)
const authority = `--authority=${join(cluster.dir, 'trust/ca')}`

/**
 * Pulls a new image on node a, whose containerd discards layers. It is slow to change labels. If the pull has gone on meanwhile, the change
 * loses the race with the collection.
 */
async function pullAndDiscard(path?: string): Promise<PushedImage> {
  const { containerd } = a
  const [image, { beforeLabelling }] = [await registry.push(path), containerd]
  containerd.discardsLayers = true
  containerd.beforeLabelling = async () => {
    await elapse(300, "containerd's latency")
    if (registry.downloadsOf(image.config.digest) > 0) await pulled
  }
  const pulled = a
    .pull(image)
    .finally(() => Object.assign(containerd, { discardsLayers: false, beforeLabelling }))
  assert.equal(await pulled, 'registry')
  return image
}

reloads('retainLayers', 'keeps the layers that containerd would discard at the end of a pull', {
  cases: [
    [false, false],
    [true, true],
    [false, false],
  ],
  observe: async () => a.holds(await pullAndDiscard()),
})

it('retainLayers releases only the layers of an excluded tag, and all layers once it is off', async (t) => {
  t.after(() => cluster.reload({}))

  await cluster.reload({ retainLayers: true, excludeReferences: [':secret$'] })
  const [shared, excluded] = [await pullAndDiscard(), await pullAndDiscard('*:secret')]
  await becomes(() => a.holds(excluded), false)
  assert.ok(a.holds(shared))
  await cluster.reload({})
  await becomes(() => a.holds(shared), false)
})

changes('starling spread', 'pulls an image on every node, and pins it', async () => {
  const image = await registry.push()
  await a.run('spread', image.name, authority, '--pin=1h')
  assert.deepEqual([a.hasPinned(image), b.hasPinned(image)], [true, true])
})

it('starling spread fails for an unavailable image, and without the keys', async () => {
  const missing = await a.cli('spread', (await cluster.seed(a)).name, `${registry.host}/missing:1`, authority)
  assert.equal(missing.code, 1)
  assert.match(missing.output, /^b +failed +1 of 2 /m)
  const unsigned = await a.cli('spread', `${registry.host}/missing:1`)
  assert.deepEqual([unsigned.code, unsigned.output.includes('--authority DIR')], [2, true])
})

reloads('spread', 'lets a node accept such an order', {
  cases: [
    [false, false],
    [true, true],
  ],
  async observe() {
    const image = await cluster.seed(a)
    await a.cli('spread', image.name, authority)
    return b.holds(image)
  },
})

changes('starling drain-check', 'with --copy gives an image its second holder', async () => {
  const image = await cluster.seed(a)
  assert.deepEqual([(await b.cli('drain-check', 'a')).code, b.holds(image)], [1, false])
  await b.cli('drain-check', 'a', '--copy', authority)
  assert.ok(b.holds(image))
  await becomes(async () => (await b.cli('drain-check', 'a')).code, 0)
})

/** Runs a workload's old build on node b, and a new one on node a. */
async function beginUpdate(kind: string): Promise<PushedImage> {
  const old = await cluster.seed(b)
  const next = await cluster.seed(a, `${old.repository}:2`)
  for (const [node, image, ageMs] of [
    [b, old, 60_000],
    [a, next, 0],
  ] as const) {
    const metadata = {
      creationTimestamp: new Date(Date.now() - ageMs).toISOString(),
      labels: { 'controller-revision-hash': image.root.digest },
      ownerReferences: [
        { apiVersion: 'apps/v1', kind, name: old.repository, uid: old.repository, controller: true },
      ],
    }
    node.schedule(image, 'default', metadata).start()
  }
  return next
}

const updates = new Map<string, PushedImage>()

/** Each test has its own updates, so that it does not depend on the prefetches that another test releases. */
const duringUpdates = (...kinds: string[]) => ({
  async prepare() {
    updates.clear()
    for (const kind of kinds) updates.set(kind, await beginUpdate(kind))
  },
  observe: () =>
    [...updates].flatMap(([kind, image]) =>
      b.holds(image) && b.containerd.snapshots.has(image.layer) ? kind : [],
    ),
  waits: true as const,
})

reloads('prefetch.enabled', 'unpacks the new build on the other node, and releases it', {
  ...duringUpdates('DaemonSet'),
  cases: [
    [true, ['DaemonSet']],
    [false, []],
  ],
})

reloads('prefetch.kinds', 'selects the workloads', {
  ...duringUpdates('DaemonSet', 'StatefulSet'),
  with: { 'prefetch.enabled': true },
  cases: [
    [['StatefulSet'], ['StatefulSet']],
    [
      ['DaemonSet', 'StatefulSet'],
      ['DaemonSet', 'StatefulSet'],
    ],
  ],
})
