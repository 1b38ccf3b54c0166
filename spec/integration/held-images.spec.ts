import assert from 'node:assert/strict'
import { rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ExplainView, TransfersView } from '../../lib/base/core/activity-view.ts'
import type { Digest } from '../../lib/base/core/digest.ts'
import type { DrainView, ImageView, StatusView } from '../../lib/base/core/ops-view.ts'
import { unchecked } from '../support/cluster.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildImage, buildIndex, hostPlatform, type TestImage } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'
import { type Lab, madeUp, registry, skipLab, startLab, waitHolders, wrongBlobs } from './containerd-lab.ts'

const waits = { timeoutMs: 30_000, intervalMs: 100 }
const layers = [{ sizeBytes: 50_000 }]
const foreign = { os: 'linux', architecture: process.arch === 'arm64' ? 'amd64' : 'arm64' }

describe('the images that a cluster holds, with pulls through CRI', { skip: skipLab }, () => {
  let lab: Lab
  before(async () => {
    // These tests are about the tags that peers resolve without a check, and about content without a public name.
    lab = await startLab({ settings: unchecked, nodes: 2, cri: true })
  })
  after(() => lab?.[Symbol.asyncDispose]())

  /** Returns the image ID, which is the digest of the config. */
  async function pull(index: number, name: string): Promise<string> {
    using cri = openCri(lab.node(index).containerd.socket)
    return await cri.pull(name)
  }

  const waitUntilKnown = (query: string, holders = ['node-1']) =>
    waitHolders(lab.node(1).starling, query, holders)

  /** Moves a tag at the registry, and deletes the old image there. */
  async function replace(repository: string, old: TestImage) {
    const image = await buildImage({ seed: `${repository} new`, layers })
    await lab.upstream.store(repository, 'stable', image)
    for (const digest of old.blobs.keys()) await rm(lab.upstream.blobFile(digest), { force: true })
    return image
  }

  function copyToOtherNodes() {
    const options = ['--authority', join(lab.cluster.trustDir, 'ca'), '--max-disk', '100']
    return lab.node(1).starling.cli('drain-check', 'node-1', '--copy', ...options)
  }

  function outage(): Disposable {
    for (const { starling } of lab.nodes) lab.proxy.refuse(starling.name)
    return { [Symbol.dispose]: () => lab.nodes.map(lab.admit) }
  }

  it('the registry resolves a tag whose index only a node of another platform holds', async () => {
    const own = await buildImage({ seed: 'own', layers })
    const other = await buildImage({ seed: 'other', layers, platform: foreign })
    const index = await buildIndex([
      { image: own, platform: hostPlatform() },
      { image: other, platform: foreign },
    ])
    const name = `${registry}/index:stable`
    await lab.upstream.store('index', 'stable', index)
    const { starling, containerd } = lab.node(0)
    const hosts = ['--hosts-dir', join(starling.dir, 'certs.d')]
    await containerd.ctr('content', 'fetch', ...hosts, '--platform', `linux/${foreign.architecture}`, name)
    await containerd.ctr('content', 'rm', own.root.digest).catch(() => {})
    // Until the name is announced, the manifest has no holder either.
    await waitUntilKnown(name)
    await waitUntilKnown(own.root.digest, [])
    const current = await replace('index', index)
    assert.equal(await pull(1, name), current.config.digest)
  })

  for (const part of ['config', 'layer'] as const) {
    it(`the registry resolves a tag whose ${part} no node holds`, async () => {
      const old = await buildImage({ seed: part, layers })
      const name = `${registry}/${part}:stable`
      await lab.import(0, name, old)
      await waitUntilKnown(name)
      const { digest } = part === 'config' ? old.config : old.layers[0]!
      await lab.node(0).containerd.ctr('content', 'rm', digest)
      await waitUntilKnown(digest, [])
      const current = await replace(part, old)
      assert.equal(await pull(1, name), current.config.digest)
    })
  }

  it('peers resolve a complete image without a request to the registry', async () => {
    const old = await buildImage({ seed: 'complete', layers })
    await lab.import(0, `${registry}/complete:stable`, old)
    await waitUntilKnown(`${registry}/complete:stable`)
    await replace('complete', old)
    lab.upstream.forget()
    assert.equal(await pull(1, `${registry}/complete:stable`), old.config.digest)
    assert.deepEqual(lab.upstream.requests(), [])
  })

  it('peers resolve an incomplete image that the registry lacks or cannot serve, if its layers are unpacked', async () => {
    const base = await buildImage({ seed: 'unpacked', layers })
    await lab.upstream.store('unpacked', '1', base)
    await pull(1, `${registry}/unpacked:1`)
    const image = await buildImage({ seed: 'unpacked', layers: [{ sizeBytes: 50_000, gzip: true }] })
    const names = [`${registry}/imported:1`, `${registry}/down:1`] as const
    for (const name of names) await lab.import(0, name, image)
    await waitUntilKnown(names[1])
    await lab.node(0).containerd.ctr('content', 'rm', image.layers[0]!.digest)
    await waitUntilKnown(image.layers[0]!.digest, [])
    assert.equal(await pull(1, names[0]), image.config.digest)
    using _ = outage()
    assert.equal(await pull(1, names[1]), image.config.digest)
  })

  it('a base layer and a digest come from a peer that holds them under another registry', async () => {
    const base = await buildImage({ seed: 'base', layers })
    const pinned = await buildImage({ seed: 'moved', layers })
    await lab.import(0, `${madeUp}/base:1`, base)
    await lab.import(0, `${madeUp}/moved:1`, pinned)
    await waitUntilKnown(`${madeUp}/moved:1`)
    const app = await buildImage({ seed: 'app', layers, base })
    await lab.upstream.store('app', '1', app)
    await rm(lab.upstream.blobFile(base.layers[0]!.digest))
    assert.equal(await pull(1, `${registry}/app:1`), app.config.digest)
    using _ = outage()
    assert.equal(await pull(1, `${registry}/elsewhere@${pinned.root.digest}`), pinned.config.digest)
  })

  it('images pulled by digest or as latest are listed, explained and copied before a drain', async () => {
    const pinned = await buildImage({ seed: 'pinned', layers })
    const latest = await buildImage({ seed: 'latest', layers })
    await lab.upstream.store('pinned', '1', pinned)
    await lab.upstream.store('rolling', 'latest', latest)
    await pull(0, `${registry}/pinned:1@${pinned.root.digest}`)
    await pull(0, `${registry}/rolling:latest`)
    const names = [`${registry}/pinned@${pinned.root.digest}`, `${registry}/rolling:latest`]
    const { starling, containerd } = lab.node(1)
    const listed = async () =>
      (await starling.ops<ImageView[]>('images'))
        .filter(({ repository }) => ['pinned', 'rolling'].includes(repository))
        .map(({ reference, holders }) => [reference, holders])
    const expectListed = (holders: string[]) =>
      eventually(async () => {
        assert.deepEqual(
          await listed(),
          names.map((name) => [name, holders]),
        )
        return true
      }, waits)
    await expectListed(['node-1'])
    const explained = await starling.ops<ExplainView>(`explain/${names[1]}`)
    assert.deepEqual(
      [explained.digest, explained.content.map(({ holders }) => holders)],
      [latest.root.digest, [['node-1'], ['node-1'], ['node-1']]],
    )
    assert.equal((await starling.fetch(`/v2/rolling/manifests/latest?ns=${registry}`)).status, 404)

    // The earlier tests left incomplete images, which cannot be copied.
    const others = ['index', 'config', 'layer'].map((name) => `${registry}/${name}:stable`)
    await lab
      .node(0)
      .containerd.ctr('images', 'rm', '--sync', ...others, `${madeUp}/base:1`, `${madeUp}/moved:1`)
    await eventually(async () => {
      assert.deepEqual((await starling.ops<DrainView>('drain-check/node-1')).images, names)
      return true
    }, waits)
    using _ = outage()
    await copyToOtherNodes()
    await expectListed(['node-1', 'node-2'])
    for (const image of [pinned, latest]) assert.deepEqual(await wrongBlobs(containerd, image), [])
    assert.ok((await containerd.ctr('images', 'ls', '-q')).split('\n').includes(names[1] ?? ''))
  })

  it('a platform that only one node holds is copied before a drain, although other nodes hold the index', async () => {
    const own = await buildImage({ seed: 'drained', layers })
    const other = await buildImage({ seed: 'stays', layers, platform: foreign })
    const index = await buildIndex([
      { image: own, platform: hostPlatform() },
      { image: other, platform: foreign },
    ])
    const name = `${registry}/mixed:1`
    await lab.upstream.store('mixed', '1', index)
    const { starling, containerd } = lab.node(1)
    const hosts = ['--hosts-dir', join(starling.dir, 'certs.d')]
    await containerd.ctr('content', 'fetch', ...hosts, '--platform', `linux/${foreign.architecture}`, name)
    await containerd.ctr('content', 'rm', own.root.digest).catch(() => {})
    await pull(0, name)
    await waitUntilKnown(name, ['node-1', 'node-2'])
    await waitUntilKnown(own.root.digest)
    const lost = async () => (await starling.ops<DrainView>('drain-check/node-1')).images
    await eventually(async () => (await lost()).includes(name), waits)
    using _ = outage()
    await copyToOtherNodes()
    assert.deepEqual(await wrongBlobs(containerd, own), [])
    await eventually(async () => !(await lost()).includes(name), waits)
  })

  it('an imported image that is removed is reported, and imported again at the next start', async () => {
    const { starling, containerd } = lab.node(1)
    const name = `${madeUp}/imported:1`
    const image = await buildImage({ seed: 'archive', layers })
    const aside = join(starling.dir, 'one.tar')
    await writeOciArchive(aside, [{ name, image }])
    await rename(aside, join(starling.dir, 'data', 'images', 'one.tar'))
    const expectFile = (images: string[], missing: string[]) =>
      eventually(async () => {
        const status = await starling.ops<StatusView>('status')
        const { imports } = status
        assert.deepEqual([imports?.files[0]?.images, imports?.files[0]?.missing], [images, missing])
        assert.equal(hasProblem(status, 'IMPORT_LOST', name), missing.length > 0)
        return true
      }, waits)
    await expectFile([name], [])
    using cri = openCri(containerd.socket)
    const isInCri = async () => (await cri.images()).some(({ repoTags }) => repoTags.includes(name))
    await eventually(isInCri, waits)
    await cri.removeImage(name)
    await expectFile([], [name])
    await starling.stop()
    await starling.start()
    await eventually(isInCri, waits)
    await expectFile([name], [])
    assert.deepEqual(await wrongBlobs(containerd, image), [])
  })

  it('after a holder fails during a pull, the retry uses the current tag of the registry', async () => {
    const old = await buildImage({ seed: 'vanishing', layers })
    const name = `${registry}/vanishing:stable`
    await lab.import(0, name, old)
    await waitUntilKnown(name)
    const current = await replace('vanishing', old)
    const resolve = () => lab.node(1).starling.fetch(`/v2/vanishing/manifests/stable?ns=${registry}`)
    assert.equal((await resolve()).status, 200)
    await lab.node(0).starling.kill()
    // Workers report their requests in batches, long before the kubelet would retry.
    const isReported = async () => {
      const { recent } = await lab.node(1).starling.ops<TransfersView>('transfers')
      return recent.some(({ state, target }) => state !== 'done' && old.blobs.has(target as Digest))
    }
    const retry = () => eventually(isReported, waits).then(() => pull(1, name))
    assert.equal(await pull(1, name).catch(retry), current.config.digest)
  })

  it('drain-check names the images that only a dead node holds', async () => {
    const { images, code } = await eventually(async () => {
      const view = await lab.node(1).starling.ops<DrainView>('drain-check/node-1')
      return view.state === 'dead' ? view : undefined
    }, waits)
    assert.deepEqual([code, images], ['something-lost', [`${registry}/vanishing:stable`]])
  })
})
