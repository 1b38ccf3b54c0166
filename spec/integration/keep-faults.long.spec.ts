import assert from 'node:assert/strict'
import { open, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { hostPlatform } from '../../lib/base/system/host-platform.ts'
import { fastestSnapshotter } from '../support/containerd.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, buildIndex, type PlatformImage, type TestImage } from '../support/oci-image.ts'
import { recordedCluster, restoreNode, skipRecordedImages } from '../support/recorded-nodes.ts'
import { beyondGate } from '../support/scope.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { blobFile, type LabNode, registry, skipLab, wrongBlobs } from './containerd-lab.ts'
import {
  collectImages,
  fillTo,
  keptObjects,
  runBriefly,
  starlingOn,
  startKeepLab,
  waiting,
  waitKept,
} from './keep-lab.ts'
import { type PasswordRegistry, pull, startTokenRegistry } from './private-lab.ts'

describe('kept copies after an upgrade from 0.9.0', {
  skip: skipLab || skipRecordedImages,
}, () => {
  const undo = new AsyncDisposableStack()
  let lab: Awaited<ReturnType<typeof startKeepLab>>
  let front: PasswordRegistry
  let first: LabNode
  let second: LabNode
  let status: number | undefined
  let old: PlatformImage

  const nameOf = (target: string) => `${registry}/${target}`
  const build = (seed: string, sizeBytes = 100_000) =>
    buildImage({ seed, layers: [{ sizeBytes, gzip: 'stored' }] })
  const run = (node: LabNode, target: string) => runBriefly(node, nameOf(target), fastestSnapshotter())
  const downloads = () => front.requests().filter((request) => request.startsWith('GET blobs'))
  const hasProblem = async ({ starling }: LabNode, wanted: string) =>
    (await starling.ops<StatusView>('status')).problemDetails?.some(({ code }) => code === wanted)
  const untilAbsent = (node: LabNode, image: TestImage, count = image.blobs.size) =>
    eventually(async () => (await wrongBlobs(node.containerd, image)).length === count, waiting)

  async function keep(target: string, image: PlatformImage): Promise<PlatformImage> {
    await lab.push(target, image)
    await pull(first, nameOf(target), pullSecret)
    await run(first, target)
    for (const { starling } of lab.nodes) await waitKept(starling, image, 2)
    return image
  }
  async function pullWithoutLayers(node: LabNode, target: string, { layers }: PlatformImage): Promise<void> {
    await pull(node, nameOf(target), pullSecret)
    await node.containerd.ctr('content', 'rm', ...layers.map(({ digest }) => digest))
    await node.containerd.collect()
  }
  /** Pulls a public index that lists the image's manifest, although its repository lacks it. */
  async function pullThroughIndex(node: LabNode, image: PlatformImage): Promise<void> {
    const { root, blobs } = await buildIndex([{ image, platform: hostPlatform() }])
    await lab.push('open/index:1', {
      root,
      blobs: new Map([...blobs].filter(([digest]) => digest === root.digest)),
    })
    await pull(node, nameOf('open/index:1'))
  }

  before(async () => {
    lab = await startKeepLab(undo, {
      nodes: 2,
      snapshotter: fastestSnapshotter(),
      started: 0,
    })
    first = lab.node(0)
    second = lab.node(1)
    front = undo.use(
      await startTokenRegistry(lab, {
        intercept: async (path) => (path.includes('/manifests/') ? status : undefined),
      }),
    )
    for (const { starling } of lab.nodes) lab.proxy.redirect(starling.name, front.host)
    // The first node has run this private image. The second keeps an unmasked copy, which a public index has also listed.
    old = await buildImage({ seed: 'old', layers: [{ sizeBytes: 500 }] })
    await lab.push('team/old:1', old)
    for (const [index, recorded] of recordedCluster('79ecf6ef', 'kept-copies').nodes.entries()) {
      const { socket } = lab.node(index).containerd
      await restoreNode(recorded, { dataDir: join(lab.diskOf(index), 'data'), socket })
    }
    assert.ok((await keptObjects(second)).includes(old.config.digest))
    for (const { starling } of [second, first]) await starling.start()
  })
  after(() => undo.disposeAsync())

  it('give no pull a private image that the keeper has not pulled, and serve it to an authorized one', async () => {
    await untilAbsent(second, old)
    const secret = await keep('team/secret:1', await build('secret', 5_000_000))
    assert.equal((await wrongBlobs(second.containerd, secret)).length, secret.blobs.size)
    await collectImages(first)
    for (const [target, image] of [
      ['team/old:1', old],
      ['team/secret:1', secret],
    ] as const) {
      await untilAbsent(first, image)
      for (const node of lab.nodes) await assert.rejects(pullThroughIndex(node, image))
      await waitKept(first.starling, image, 2)
      front.forget()
      await pull(second, nameOf(target), pullSecret)
      assert.deepEqual(downloads(), [])
      // The copy then shares the pulled blobs, and takes no further space.
      await eventually(async () => (await keptObjects(second)).includes(image.config.digest), waiting)
    }
  })

  it('replace a damaged layer after the removal of its image, or when a pull reuses it', async () => {
    const image = await keep('open/damaged:1', await build('damaged'))
    const { digest } = image.layers[0] ?? assert.fail()
    for (const node of lab.nodes) await untilAbsent(node, image, 0)
    const damage = async ({ containerd }: LabNode) => {
      await using file = await open(blobFile(containerd, digest), 'r+')
      await file.write('damage', 5000)
    }
    await damage(first)
    await collectImages(first)
    await untilAbsent(first, image, 0)
    for (const spoil of [damage, ({ containerd }: LabNode) => truncate(blobFile(containerd, digest), 10)]) {
      await collectImages(second)
      await spoil(second)
      await pull(second, nameOf('open/damaged:1')).catch(() => untilAbsent(second, image, 0))
      await pull(second, nameOf('open/damaged:1'))
      await eventually(async () => (await keptObjects(second)).includes(digest), waiting)
    }
  })

  it('complete a public image from its registry once, and a private one after the advised command', async () => {
    const [open, secret] = [await build('discarded'), await build('private discarded')]
    await lab.push('open/discarded:1', open)
    await lab.push('team/discarded:1', secret)
    for (const node of lab.nodes) await pullWithoutLayers(node, 'open/discarded:1', open)
    await pullWithoutLayers(first, 'team/discarded:1', secret)
    lab.upstream.forget()
    await Promise.all([
      ...lab.nodes.map((node) => run(node, 'open/discarded:1')),
      run(first, 'team/discarded:1'),
    ])
    await waitKept(first.starling, open, 2)
    const served = lab.upstream.requests().filter(({ path, bytes }) => path.includes('/blobs/') && bytes > 1)
    assert.deepEqual(
      served.map(({ bytes }) => bytes),
      open.layers.map(({ size }) => size),
    )

    await eventually(() => hasProblem(first, 'COPIES_MISSING'), waiting)
    const options = [
      '--hosts-dir',
      join(first.starling.dir, 'certs.d'),
      '--user',
      `${pullSecret.username}:${pullSecret.password}`,
    ]
    await first.containerd.ctr('content', 'fetch', ...options, nameOf('team/discarded:1'))
    await waitKept(first.starling, secret, 2)
  })

  it('report a tag that the registry has withdrawn, until all its builds are removed', {
    skip: beyondGate,
  }, async (test) => {
    const name = nameOf('open/withdrawn:1')
    const builds = [
      await keep('open/withdrawn:1', await build('w1')),
      await keep('open/withdrawn:1', await build('w2')),
    ]
    const other = await keep('open/withdrawn:2', await build('w3'))
    await collectImages(first)
    test.after(() => {
      status = undefined
    })
    for (const [node, response] of [
      [first, 404],
      [second, 403],
    ] as const) {
      status = response
      await (response === 404 ? pull(node, name) : assert.rejects(pull(node, name)))
      assert.ok(await hasProblem(node, 'IMAGE_WITHDRAWN'), `after ${response}`)
    }
    await Promise.all(lab.nodes.map((node) => starlingOn(node, 'remove', '--all-builds', name)))
    for (const node of lab.nodes) for (const image of builds) await untilAbsent(node, image)
    // The registry refuses the repository's other tag too, so the report remains for that one.
    await eventually(async () => {
      const { problemDetails } = await first.starling.ops<StatusView>('status')
      return !problemDetails.some(({ code, message }) => code === 'IMAGE_WITHDRAWN' && message.includes(name))
    }, waiting)
    await waitKept(first.starling, other, 2)
    await Promise.all(
      lab.nodes.map((node) => starlingOn(node, 'remove', '--all-builds', nameOf('open/withdrawn'))),
    )
    await waitKept(first.starling, other, 0)
    await eventually(async () => !(await hasProblem(first, 'IMAGE_WITHDRAWN')), waiting)
    assert.ok(!(await hasProblem(first, 'LAST_COPY_LOST')))
  })

  it('keep a last copy while both disks are at 83 %, and report its loss above 90 %', async () => {
    for (const node of lab.nodes) await collectImages(node)
    for (const percent of [83, 91]) {
      await using fillers = new AsyncDisposableStack()
      await Promise.all([0, 1].map(async (index) => fillers.use(await fillTo(lab.diskOf(index), percent))))
      await waitKept(first.starling, old, percent === 83 ? 1 : 0)
      const isReported = async () =>
        (await Promise.all(lab.nodes.map((node) => hasProblem(node, 'LAST_COPY_LOST')))).includes(true)
      if (percent === 83) assert.ok(!(await isReported()))
      else await eventually(isReported, waiting)
    }
  })

  it("outlast a pull from the keeper's own private copy that takes its disk above 90 %", {
    skip: beyondGate,
  }, async (test) => {
    const image = await keep(
      'team/large:1',
      await buildImage({ seed: 'large', layers: Array(20).fill({ sizeBytes: 4_700_000 }) }),
    )
    await first.starling.stop()
    await using _ = await fillTo(lab.diskOf(1), 84)
    await waitKept(second.starling, image, 1)
    front.forget()
    const attempt = () => pull(second, nameOf('team/large:1'), pullSecret)
    // Two copies of every layer do not fit, and a fast pull can outrun their exchange. The kubelet retries after ten seconds.
    await attempt().catch((error) => {
      test.diagnostic(`the first attempt failed: ${error}`)
      return elapse(10_000, "the kubelet's back-off").then(attempt)
    })
    assert.deepEqual(downloads(), [])
    await eventually(async () => (await keptObjects(second)).includes(image.config.digest), waiting)
  })
})
