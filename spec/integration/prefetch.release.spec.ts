import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { after, before, describe, it } from 'node:test'
import { parse, stringify } from 'yaml'
import type { ClusterHealthView, ExplainView } from '../../lib/base/core/activity-view.ts'
import { releaseImages } from '../../lib/node/release-images.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import type { PlatformImage } from '../support/oci-image.ts'
import { digestOnDisk, type LabNode, wrongBlobs } from './containerd-lab.ts'
import { fillTo, starlingOn, waiting } from './keep-lab.ts'
import {
  appName,
  demandingImage,
  filesOf,
  type PrefetchLab,
  prefetchesOn,
  prefetchLeases,
  skipPrefetch,
  startPrefetchLab,
  waitPrefetch,
} from './prefetch-lab.ts'

describe('a rolling update of a private image with prefetch', { skip: skipPrefetch }, () => {
  const undo = new AsyncDisposableStack()
  let lab: PrefetchLab
  let later: LabNode
  let image: PlatformImage
  const snapshots = async () => later.containerd.ctr('snapshots', '--snapshotter', lab.snapshotter, 'ls')
  const savedBytes = async () => (await later.starling.ops<ClusterHealthView>('cluster')).traffic.savedBytes
  const released = (outcome: string) =>
    later.starling.metric('starling_prefetches_total', `outcome="${outcome}"`)

  /** Updates the first node's pod, and waits until the second node has unpacked its image. */
  async function update(tag: string): Promise<void> {
    image = await demandingImage(tag, 100_000)
    await lab.push(`team/app:${tag}`, image)
    await lab.runPod(0, { images: [appName(tag)], revision: tag })
    lab.upstream.forget()
    await waitPrefetch(
      later,
      ({ reference, state }) => reference.endsWith(image.root.digest) && state === 'ready',
    )
  }

  async function assertNothingLeft(snapshotsBefore: string): Promise<void> {
    await eventually(async () => (await snapshots()) === snapshotsBefore, waiting)
    assert.deepEqual(await prefetchLeases(later), [])
    assert.equal(
      await digestOnDisk(later.containerd, image.layers.at(-1)?.digest ?? assert.fail()),
      undefined,
    )
  }

  before(async () => {
    lab = await startPrefetchLab(undo)
    later = lab.node(1)
    for (const index of [0, 1]) await lab.runPod(index, { images: [appName('0')], revision: '0' })
  })
  after(() => undo.disposeAsync())

  it('unpacks the layers from a peer, and stores no image, manifest or configuration', async () => {
    await update('1')
    assert.deepEqual(await wrongBlobs(later.containerd, image), [image.config.digest, image.root.digest])
    assert.ok(!(await later.containerd.ctr('images', 'ls')).includes(image.root.digest))
    assert.deepEqual(
      lab.upstream.requests().filter(({ path }) => path.includes('/blobs/')),
      [],
    )
    assert.match(
      await later.containerd.ctr('leases', 'ls'),
      /starling-prefetch-.*containerd\.io\/gc\.expire=/,
    )
    assert.deepEqual(
      lab.apis.map(({ requests }) => requests.length <= 2),
      [true, true],
    )
  })

  it('shows the prefetch in status, explain and the metrics', async () => {
    assert.partialDeepStrictEqual(await prefetchesOn(later), [{ workload: 'DaemonSet default/app' }])
    assert.match((await starlingOn(later, 'status')).stdout, /DaemonSet default\/app: ready/)
    await eventually(async () => {
      const { stdout } = await starlingOn(lab.node(0), 'status', '--cluster')
      return stdout.includes(`1 ready on ${later.starling.name}`)
    }, waiting)
    for (const tag of ['0', '1']) {
      const { steps } = await later.starling.ops<ExplainView>(`explain/${appName(tag)}`)
      assert.equal(
        steps.some(({ code }) => code === 'prefetch'),
        tag === '1',
      )
    }
    assert.equal(await later.starling.metric('starling_prefetches', 'state="ready"'), 1)
  })

  it('leaves the authorization of the pull to the registry', async () => {
    using cri = openCri(later.containerd.socket)
    for (const name of [appName('1'), appName('1').replace(/:1$/, `@${image.root.digest}`)])
      await assert.rejects(cri.pull(name))
  })

  it('gives the pull its snapshots with the files of an ordinary one, and then ends its lease', async () => {
    const unpacked = (await snapshots()).match(/^sha256:\S+/gm)
    const savedBefore = await savedBytes()
    await lab.runPod(1, { images: [appName('1')], revision: '1' })
    await eventually(async () => (await released('used')) === 1, waiting)
    const layerBytes = image.layers.reduce((sum, { size }) => sum + size, 0)
    await eventually(async () => (await savedBytes()) - savedBefore >= layerBytes, waiting)
    assert.deepEqual([await prefetchLeases(later), await prefetchesOn(later)], [[], []])
    assert.deepEqual((await snapshots()).match(/^sha256:\S+/gm), unpacked)
    const [ordinary = '', prefetched] = await Promise.all(
      lab.nodes.map(({ containerd }) => filesOf(containerd, appName('1'), lab.snapshotter)),
    )
    assert.equal(prefetched, ordinary)
    assert.match(ordinary, /1234\/5678.*SCHILY\.xattr\.security\.capability/s)
    assert.doesNotMatch(ordinary, /deleted|hidden/)
    assert.deepEqual(await wrongBlobs(later.containerd, image), [])
  })

  it('releases its data when the disk reaches the limit for new copies', async () => {
    const before = await snapshots()
    await update('2')
    await using _ = await fillTo(lab.diskOf(1), 81)
    await waitPrefetch(later, ({ state }) => state === 'skipped')
    await assertNothingLeft(before)
    assert.equal(await released('unused'), 1)
  })

  it('is released by the cleanup of uninstall, and when the setting is turned off', async () => {
    const before = await snapshots()
    await update('3')
    await releaseImages(later.containerd.socket)
    await assertNothingLeft(before)
    await update('4')
    const { configFile } = later.starling
    await writeFile(
      configFile,
      stringify({ ...parse(await readFile(configFile, 'utf8')), prefetch: undefined }),
    )
    await assertNothingLeft(before)
  })
})
