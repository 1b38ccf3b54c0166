import assert from 'node:assert/strict'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { parse, stringify } from 'yaml'
import { ContainerdClient } from '../../lib/adapters/stores/containerd/client.ts'
import { unpackObstacle } from '../../lib/adapters/stores/containerd/snapshots.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { buildIndex, hostPlatform } from '../support/oci-image.ts'
import { digestOnDisk, type LabNode, wrongBlobs } from './containerd-lab.ts'
import { waiting } from './keep-lab.ts'
import {
  appName,
  demandingImage,
  filesOf,
  type PrefetchLab,
  prefetchLeasePrefix,
  prefetchLeases,
  skipPrefetch,
  startPrefetchLab,
  waitPrefetch,
  withPrefetch,
} from './prefetch-lab.ts'

const bulkBytes = 16 * 2 ** 20
const closely = { ...waiting, intervalMs: 2 }
const releases = (await containerdReleases()).filter(({ version = '' }) => !unpackObstacle(version, 'native'))

for (const release of releases)
  describe(`a prefetch on containerd ${release.series}`, { skip: skipPrefetch }, () => {
    const undo = new AsyncDisposableStack()
    let lab: PrefetchLab
    let later: LabNode
    let updates = 0
    before(async () => {
      lab = await startPrefetchLab(undo, { releaseOf: () => release })
      later = lab.node(1)
      await lab.runPod(1, { images: [appName('0')], revision: '0' })
    })
    after(() => undo.disposeAsync())

    const entriesOf = (path: string) => readdir(path).catch(() => [])
    const snapshotDir = () =>
      join(later.containerd.root, `io.containerd.snapshotter.v1.${lab.snapshotter}`, 'snapshots')
    /** Whether a new snapshot has begun to get this file. */
    const isUnpacking = (file: string) => async (known: readonly string[]) => {
      const added = (await entriesOf(snapshotDir())).filter((id) => !known.includes(id))
      const files = await Promise.all(
        added.flatMap((id) => [id, `${id}/fs`].map((path) => entriesOf(join(snapshotDir(), path)))),
      )
      return files.flat().includes(file)
    }
    const steps = {
      async 'it has its lease'() {
        const client = new ContainerdClient(later.containerd.socket)
        return (
          (await client.leases('k8s.io', 'starling.io/prefetch').finally(() => client.close())).length > 0
        )
      },
      'it downloads a layer': async () =>
        (await entriesOf(join(later.containerd.contentPath, 'ingest'))).length > 0,
      'it unpacks its first layer': isUnpacking('first'),
      'it commits a small layer': isUnpacking('ping'),
      'it unpacks its last layer': isUnpacking('second'),
      'it is ready': async () => Boolean(await waitPrefetch(later, ({ state }) => state === 'ready')),
    }

    /** Updates both nodes. `interfere` runs between them, from the given step of the prefetch. */
    async function update(step: keyof typeof steps, interfere: () => Promise<unknown>): Promise<void> {
      const revision = String(++updates)
      const [image, pod] = [
        await demandingImage(revision, bulkBytes),
        { images: [appName(revision)], revision },
      ]
      await lab.push(`team/app:${revision}`, image)
      const known = await entriesOf(snapshotDir())
      await Promise.all([lab.runPod(0, pod), eventually(() => steps[step](known), closely).then(interfere)])
      await lab.runPod(1, pod)
      const [ordinary, prefetched] = await Promise.all(
        lab.nodes.map(({ containerd }) => filesOf(containerd, appName(revision), lab.snapshotter)),
      )
      assert.equal(prefetched, ordinary)
      assert.deepEqual(await wrongBlobs(later.containerd, image), [])
    }

    /** Returns to the first image, and checks that nothing else remains. */
    async function reset(): Promise<void> {
      if (!later.starling.running) await later.starling.start()
      await lab.cluster.waitWhole()
      await eventually(async () => (await prefetchLeases(later)).length === 0, waiting)
      for (const [index, node] of lab.nodes.entries()) {
        await lab.runPod(index, { images: [], revision: '0' })
        using cri = openCri(node.containerd.socket)
        for (const { id, repoTags } of await cri.images())
          if (!repoTags.join().includes('sandbox')) await cri.removeImage(id)
        await node.containerd.collect()
      }
      assert.doesNotMatch(
        await later.containerd.ctr('snapshots', '--snapshotter', lab.snapshotter, 'ls'),
        /starling/,
      )
      assert.deepEqual(await entriesOf(join(later.containerd.contentPath, 'ingest')), [])
      await lab.runPod(1, { images: [appName('0')], revision: '0' })
    }

    for (const step of Object.keys(steps) as (keyof typeof steps)[]) {
      it(`breaks no pull if Starling is killed while ${step}`, async () => {
        await update(step, () => later.starling.kill())
        // The next process would wait a minute before it releases the lease.
        await later.containerd.releaseLeases(prefetchLeasePrefix)
        await reset()
      })

      it(`continues if containerd is killed while ${step}`, async () => {
        await update(step, async () => {
          await later.containerd.kill()
          await later.containerd.restart()
          await waitPrefetch(later, ({ state }) => state === 'ready')
        })
        await reset()
      })
    }

    it('breaks no pull that overtakes it', async () => {
      await update('it unpacks its first layer', async () => {})
      await reset()
    })
  })

it('nodes of another platform and zone wait for a holder of their layers, which cross the zones once, unless they are metered', {
  skip: skipPrefetch,
}, async () => {
  await using undo = new AsyncDisposableStack()
  const foreign = { os: 'linux', architecture: 's390x' }
  const pretend = `--import=data:text/javascript,Object.defineProperty(process,'arch',{value:'${foreign.architecture}'})`
  const lab = await startPrefetchLab(undo, {
    nodes: 3,
    registryKind: 'open',
    configure: (config) => ({ ...withPrefetch(config), transfer: { metered: true } }),
    zoneOf: (index) => (index === 0 ? 'a' : 'b'),
    envOf: (index) => (index === 0 ? undefined : { NODE_OPTIONS: pretend }),
  })
  const [own, other] = [await demandingImage('own'), await demandingImage('other', bulkBytes, foreign)]
  await lab.push(
    'team/app:1',
    await buildIndex([
      { image: own, platform: hostPlatform() },
      { image: other, platform: foreign },
    ]),
  )
  for (const index of [0, 1, 2]) await lab.runPod(index, { images: [appName('0')], revision: '0' })
  await lab.runPod(0, { images: [appName('1')], revision: '1' })
  const [first, later] = [lab.node(0), lab.nodes.slice(1)]
  for (const node of later)
    await waitPrefetch(
      node,
      ({ state, reason, sizeBytes }) => state === 'waiting' && reason !== undefined && sizeBytes === null,
    )

  const hosts = ['--hosts-dir', join(first.starling.dir, 'certs.d')]
  await first.containerd.ctr('content', 'fetch', ...hosts, '--platform', 'linux/s390x', appName('1'))
  const top = other.layers.at(-1) ?? assert.fail()
  for (const node of later) await waitPrefetch(node, ({ sizeBytes }) => sizeBytes !== null)
  // Longer than a crossing waits for its turn.
  await delay(6000)
  for (const node of later) assert.equal(await digestOnDisk(node.containerd, top.digest), undefined)
  for (const { starling } of later) {
    const config = parse(await readFile(starling.configFile, 'utf8'))
    await writeFile(starling.configFile, stringify({ ...config, transfer: { metered: false } }))
  }
  for (const node of later) {
    await waitPrefetch(node, ({ state }) => state === 'ready')
    assert.equal(await digestOnDisk(node.containerd, top.digest), top.digest)
    assert.equal(await digestOnDisk(node.containerd, own.layers.at(-1)?.digest ?? assert.fail()), undefined)
  }
  const served = (await first.starling.requestLog()).filter(
    ({ path, fromPeer }) => fromPeer && String(path).includes(top.digest),
  )
  assert.equal(
    served.reduce((sum, { bytes }) => sum + Number(bytes), 0),
    top.size,
  )
})
