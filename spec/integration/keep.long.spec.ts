import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { shareBlob } from '../../lib/adapters/stores/containerd/blob-write.ts'
import { ContainerdClient } from '../../lib/adapters/stores/containerd/client.ts'
import { createLease } from '../../lib/adapters/stores/containerd/records.ts'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import { keptNamespace } from '../../lib/base/core/kept-image.ts'
import type { ImageView, StatusView } from '../../lib/base/core/ops-view.ts'
import { hostPlatform } from '../../lib/base/system/host-platform.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { measure } from '../support/limits.ts'
import { buildImage, buildIndex, type Descriptor, type TestImage } from '../support/oci-image.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { type LabNode, registry, skipLab, wrongBlobs } from './containerd-lab.ts'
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
import { type PasswordRegistry, pull, setPrivate, startTokenRegistry } from './private-lab.ts'

/** Whether containerd lets another namespace use a stored blob without writing it. */
async function isSharedBetweenNamespaces(
  { containerd }: LabNode,
  { digest, size }: Descriptor,
): Promise<boolean> {
  using client = new ContainerdClient(containerd.socket)
  const place = { namespace: 'other', lease: 'sharing', ref: 'sharing' }
  await createLease(client, place.namespace, place.lease, {})
  const isShared = await shareBlob(client, place, { digest, sizeBytes: size })
  await client.change('leaseDelete', { id: place.lease, sync: true }, place.namespace)
  return isShared
}

describe('the images that have run', { skip: skipLab }, () => {
  const undo = new AsyncDisposableStack()
  const [app, secret] = [`${registry}/open/app:latest`, `${registry}/team/secret:1`]
  let lab: Awaited<ReturnType<typeof startKeepLab>>
  let front: PasswordRegistry
  let outage: number | undefined
  let images: Record<'old' | 'new' | 'secret' | 'unused', TestImage>

  before(async () => {
    lab = await startKeepLab(undo)
    front = undo.use(await startTokenRegistry(lab, { intercept: async () => outage }))
    for (const { starling } of lab.nodes) lab.proxy.redirect(starling.name, front.host)
    const base = await buildImage({ seed: 'base', layers: [{ sizeBytes: 100_000 }] })
    const build = (seed: string, sizeBytes = 100_000) => buildImage({ seed, base, layers: [{ sizeBytes }] })
    images = {
      old: await build('old'),
      new: await buildIndex([{ image: await build('new'), platform: hostPlatform() }]),
      secret: await build('secret', 9_000_000),
      unused: await build('unused'),
    }
  })
  after(() => undo.disposeAsync())

  const listed = ({ starling }: LabNode) => starling.ops<ImageView[]>('images')
  const keepersOf = async (image: TestImage, copies = 2) => {
    const names = await waitKept(lab.node(0).starling, image, copies)
    return lab.nodes.filter(({ starling }) => names.includes(starling.name))
  }
  async function provide(name: string, image: TestImage): Promise<void> {
    await lab.push(name.slice(registry.length + 1), image)
    await pull(lab.node(0), name, pullSecret)
  }

  it('get two copies from peers, which CRI does not see and which count as no pull', async () => {
    await provide(`${registry}/open/unused:1`, images.unused)
    await provide(app, images.old)
    await provide(secret, images.secret)
    front.forget()
    const startedMs = performance.now()
    for (const name of [app, secret]) await runBriefly(lab.node(0), name)
    for (const image of [images.old, images.secret]) {
      const keepers = await keepersOf(image)
      assert.ok(keepers.includes(lab.node(0)))
      for (const node of keepers) {
        // The private image shares only its public base with the pulls of a node that has not pulled it.
        const isMasked = image === images.secret && node !== lab.node(0)
        const hidden = [...image.blobs.keys()].filter((digest) => isMasked && !images.old.blobs.has(digest))
        const absent = async () =>
          (await wrongBlobs(node.containerd, image)).filter((one) => !isMasked || !images.old.blobs.has(one))
        await eventually(async () => (await absent()).join() === hidden.join(), waiting)
      }
    }
    measure('time to the second copy (s)', (performance.now() - startedMs) / 1000, { atMost: 60 })
    await keepersOf(images.unused, 0)
    assert.deepEqual(
      front.requests().filter((request) => request.startsWith('GET blobs')),
      [],
    )
    for (const { containerd } of lab.nodes.slice(1)) {
      using cri = openCri(containerd.socket)
      assert.deepEqual(await cri.images(), [])
    }
    const { starling } = lab.node(0)
    const { traffic, nodes } = await starling.ops<ClusterHealthView>('cluster')
    assert.equal(traffic.savedBytes, 0)
    assert.deepEqual(
      nodes.map(({ kept }) => kept?.budgetBytes),
      Array(3).fill(Math.floor(2 ** 30 / 10)),
    )
    const blobs = new Map([...images.old.blobs, ...images.secret.blobs])
    const sizeBytes = blobs.values().reduce((sum, { descriptor }) => sum + descriptor.size, 0)
    assert.equal((await starling.ops<StatusView>('status')).keep?.usedBytes, sizeBytes)
    assert.equal(await starling.metric('starling_kept_bytes'), sizeBytes)
  })

  it('outlast garbage collection with the newest build under a tag, and stay as public or private as they were', async (test) => {
    await provide(app, images.new)
    const running = async () =>
      (await listed(lab.node(1))).flatMap((one) => (one.running ? one.digest : [])).join()
    await lab.node(0).containerd.ctr('containers', 'create', '--snapshotter=native', app, 'app', '/none')
    await eventually(async () => (await running()) === images.new.root.digest, waiting)
    await lab.node(0).containerd.ctr('containers', 'rm', 'app')
    await eventually(async () => (await running()) === '', waiting)
    await keepersOf(images.new)
    await collectImages(lab.node(0))
    for (const node of lab.nodes) {
      await eventually(async () => {
        const rows = (await listed(node)).map((one) => [one.reference, one.withoutRegistry?.pullable])
        assert.deepEqual(rows, [
          [app, true],
          [`${registry}/open/app@${images.old.root.digest}`, true],
          [secret, false],
        ])
        return true
      }, waiting)
    }
    for (const node of lab.nodes) await assert.rejects(pull(node, secret))
    outage = 503
    test.after(() => {
      outage = undefined
    })
    const outcomes = lab.nodes.map(async (node) => {
      await pull(node, app)
      assert.ok((await node.containerd.ctr('images', 'ls', `name==${app}`)).includes(images.new.root.digest))
      await pull(node, `${registry}/open/app@${images.old.root.digest}`)
      await assert.rejects(pull(node, `${registry}/team/secret@${images.secret.root.digest}`))
      await collectImages(node)
    })
    await Promise.all(outcomes)
  })

  it('are counted once in the cluster by whether they can start without their registry', async () => {
    const total = async (state: string) => {
      const counts = lab.nodes.map(({ starling }) =>
        starling.metric('starling_outage_images', `{state="${state}"}`),
      )
      return (await Promise.all(counts)).reduce((sum = 0, count = 0) => sum + count)
    }
    await eventually(
      async () => {
        assert.deepEqual(await Promise.all(['ready', 'not-ready', 'unknown'].map(total)), [2, 1, 0])
        return true
      },
      { ...waiting, intervalMs: 2000 },
    )
  })

  it('are reported while no node has one of their layers, and completed from a peer that gets it', async (test) => {
    const name = `${registry}/open/partial:1`
    const image = await buildImage({ seed: 'partial', layers: [{ sizeBytes: 1000 }] })
    const { starling, containerd } = lab.node(0)
    await provide(name, image)
    await lab.answerWith(lab.node(0), 503)
    test.after(() => lab.proxy.redirect(starling.name, front.host))
    await containerd.ctr('content', 'rm', ...image.layers.map(({ digest }) => digest))
    await containerd.collect()
    await runBriefly(lab.node(0), name)
    const missing = () => starling.ops<StatusView>('status').then(({ keep }) => keep?.missing?.[0])
    assert.deepEqual(await eventually(missing, waiting), {
      reference: name,
      copies: 0,
      wanted: 2,
      reason: 'incomplete',
    })
    assert.equal(
      await starling.metric('starling_problems_by_code', '{code="COPIES_MISSING",severity="warning"}'),
      1,
    )
    await pull(lab.node(1), name)
    await keepersOf(image)
    assert.deepEqual(await wrongBlobs(containerd, image), [])
    for (const node of lab.nodes) await collectImages(node)
  })

  it('are deleted by remove, after which no older build takes the tag', async () => {
    const keepers = await keepersOf(images.new)
    // A node that has only the older build reports that it removed nothing.
    for (const node of await keepersOf(images.old))
      if (!keepers.includes(node)) await assert.rejects(starlingOn(node, 'remove', app))
    await Promise.all(keepers.map((node) => starlingOn(node, 'remove', app)))
    await keepersOf(images.new, 0)
    for (const node of lab.nodes) {
      const left = await keptObjects(node)
      assert.deepEqual(
        left.filter((one) => one === app || one.includes(images.new.root.digest)),
        [],
      )
    }
  })

  it('are kept and served in an outage although containerd isolates the content of its namespaces', async (test) => {
    const settings = lab.nodes.map(({ containerd }) => readFile(containerd.configFile, 'utf8'))
    const original = await Promise.all(settings)
    async function restartWith(addition: string): Promise<void> {
      const restarts = lab.nodes.map(async ({ containerd }, index) => {
        await writeFile(containerd.configFile, `${original[index]}\n${addition}`)
        await containerd.restart()
      })
      await Promise.all(restarts)
      for (const { starling } of lab.nodes)
        await eventually(
          async () => (await starling.ops<StatusView>('status')).store.state === 'connected',
          waiting,
        )
    }
    test.after(() => {
      outage = undefined
      return restartWith('')
    })
    const name = `${registry}/open/isolated:1`
    const image = await buildImage({ seed: 'isolated', layers: [{ sizeBytes: 300_000 }] })
    await provide(name, image)
    assert.equal(await isSharedBetweenNamespaces(lab.node(0), image.config), true)
    await restartWith('[plugins."io.containerd.metadata.v1.bolt"]\ncontent_sharing_policy = "isolated"\n')
    assert.equal(await isSharedBetweenNamespaces(lab.node(0), image.config), false)

    front.forget()
    await runBriefly(lab.node(0), name)
    // The first node has a copy of its own blobs, and another node a copy from that peer.
    const keepers = await keepersOf(image)
    assert.ok(keepers.includes(lab.node(0)))
    for (const node of keepers)
      assert.deepEqual(new Set(image.blobs.keys()).difference(new Set(await keptObjects(node))), new Set())
    assert.deepEqual(
      front.requests().filter((request) => request.startsWith('GET blobs')),
      [],
    )
    await collectImages(lab.node(0))
    for (const node of lab.nodes)
      await eventually(
        async () =>
          (await listed(node)).some((one) => one.reference === name && one.withoutRegistry?.pullable),
        waiting,
      )
    outage = 503
    // Each pull has only the kept copies as its source, and must download even those of its own node.
    for (const node of lab.nodes) {
      await pull(node, name)
      const stored = (await node.containerd.ctr('content', 'ls', '-q')).split('\n')
      assert.deepEqual(new Set(image.blobs.keys()).difference(new Set(stored)), new Set())
      assert.deepEqual(await wrongBlobs(node.containerd, image), [])
      await collectImages(node)
    }
  })

  it('are released before the disk reaches the threshold of eviction', async () => {
    await using _ = await fillTo(lab.diskOf(0), 84)
    await eventually(async () => (await keptObjects(lab.node(0))).length === 0, waiting)
  })

  it('are deleted with the setting, and by cleanup', async () => {
    const [keeper = assert.fail()] = await keepersOf(images.secret, 1)
    await keeper.starling.stop()
    await starlingOn(
      keeper,
      'cleanup',
      '--certs-d',
      join(keeper.starling.dir, 'certs.d'),
      '--containerd-config',
      keeper.containerd.configFile,
      '--pin-socket',
      keeper.containerd.socket,
    )
    assert.ok(!(await keeper.containerd.ctr('namespaces', 'ls', '-q')).includes(keptNamespace))
    assert.equal((await wrongBlobs(keeper.containerd, images.secret)).length, images.secret.blobs.size)

    await provide(`${registry}/open/late:1`, images.unused)
    await runBriefly(lab.node(0), `${registry}/open/late:1`)
    for (const node of await keepersOf(images.unused)) {
      await setPrivate(node.starling, 'credentials', { keepUsed: { enabled: false } })
      await eventually(async () => (await keptObjects(node)).length === 0, waiting)
    }
  })
})
