import assert from 'node:assert/strict'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { readConfig } from '../../lib/base/config/config-files.ts'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { pullTestImage } from '../../lib/tools/cluster-installer/pod/test-pull.ts'
import { addTestImage, removeTestImage } from '../../lib/tools/cluster-installer/pod/test-transfer.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import { buildImage, buildIndex, hostPlatform, type TestImage } from '../support/oci-image.ts'
import { beyondGate, testedReleases } from '../support/scope.ts'
import { ingestedBytes, type Lab, type LabNode, registry, skipLab, waitHolders } from './containerd-lab.ts'
import { collectImages, runBriefly, starlingOn, startKeepLab, waiting, waitKept } from './keep-lab.ts'
import {
  appName,
  prefetchLeases,
  skipPrefetch,
  startPrefetchLab,
  waitPrefetch,
  withPrefetch,
} from './prefetch-lab.ts'
import { disturb, setRetainLayers, tinyImage } from './retain-lab.ts'

const configure = (config: object, { dir }: { readonly dir: string }) => ({
  ...config,
  ...installedSettings,
  ...managedHosts,
  trust: { authority: join(dir, '..', 'trust', 'ca') },
  // The installer's value needs a pod.
  public: {},
  retainLayers: true,
  excludeReferences: ['/hidden:', ':debug$'],
})

async function pull({ containerd, pullSecret }: LabNode, name: string, signal?: AbortSignal): Promise<void> {
  using cri = openCri(containerd.socket)
  await cri.pull(`${registry}/${name}`, pullSecret, signal)
}

/** The number of blobs that CRI's namespace lacks after a collection. */
async function missing({ containerd }: LabNode, ...images: TestImage[]): Promise<number> {
  await containerd.collect()
  const stored = await containerd.ctr('content', 'ls', '-q')
  return images.flatMap(({ blobs }) => [...blobs.keys()]).filter((digest) => !stored.includes(digest)).length
}

async function pushed(lab: Lab, name: string) {
  const image = await tinyImage(name)
  await lab.push(name, image)
  return image
}

for (const release of skipLab ? [] : await testedReleases()) {
  describe(`containerd ${release.series} that discards layers, with retainLayers`, {
    skip: release.skip,
  }, () => {
    const undo = new AsyncDisposableStack()
    let lab: Lab
    let first: LabNode
    let second: LabNode

    async function verifyInstallation() {
      const [from, to] = [
        await readConfig(first.starling.configFile),
        await readConfig(second.starling.configFile),
      ]
      return pullTestImage(to, await addTestImage(from)).finally(() => removeTestImage(from))
    }

    before(async () => {
      const options = { nodes: 2, discardsLayers: true, mirrors: ['*'], releaseOf: () => release, configure }
      lab = await startKeepLab(undo, { ...options, registryKind: 'token' })
      first = lab.node(0)
      second = lab.node(1)
    })
    after(() => undo.disposeAsync())

    it("pulls the installer's test image without a registry, and leaves nothing behind", async () => {
      assert.deepEqual(await verifyInstallation(), { outcome: 'pulled' })
      for (const { containerd, starling } of lab.nodes) {
        assert.match((await starling.cli('explain', '--last')).stdout, /^no pulls/)
        for (const kind of ['images', 'content', 'leases'])
          assert.equal(await containerd.ctr(kind, 'ls', '-q'), '')
        assert.doesNotMatch(await containerd.ctr('snapshots', '--snapshotter=native', 'ls'), /sha256/)
        assert.deepEqual((await starling.ops<StatusView>('status')).problemDetails, [])
      }
      assert.deepEqual(lab.proxy.asked, [])
      assert.partialDeepStrictEqual((await second.starling.ops<ClusterHealthView>('cluster')).traffic, {
        savedBytes: 0,
      })
    })

    it('keeps the layers of concurrent pulls by tag, by digest and of an index, beside constant collections', async () => {
      const base = await pushed(lab, 'team/app:base')
      const [derived, byDigest] = [await tinyImage('derived', base), await pushed(lab, 'team/app:digest')]
      const index = await buildIndex([{ image: await tinyImage('index'), platform: hostPlatform() }])
      await lab.push('team/other:1', derived)
      await lab.push('team/app:index', index)
      const names = ['team/app:base', 'team/other:1', 'team/app:index', `team/app@${byDigest.root.digest}`]
      {
        await using _ = disturb(first)
        await Promise.all(names.map((name) => pull(first, name)))
      }
      assert.equal(await missing(first, base, derived, byDigest, index), 0)
      using cri = openCri(first.containerd.socket)
      await cri.removeImage(`${registry}/team/app:base`)
      assert.equal(await missing(first, derived), 0)
    })

    it('shares a private image only with a pull that has its secret', async () => {
      const image = await pushed(lab, 'team/private:1')
      await pull(first, 'team/private:1')
      await first.containerd.collect()
      await waitHolders(second.starling, `${registry}/team/private:1`, [first.starling.name])
      await assert.rejects(
        pull({ starling: second.starling, containerd: second.containerd }, 'team/private:1'),
      )
      lab.upstream.forget()
      await pull(second, 'team/private:1')
      assert.deepEqual(
        lab.upstream.requests().filter(({ path, method }) => method === 'GET' && path.includes('/blobs/')),
        [],
      )
      assert.equal(await missing(second, image), 0)
    })

    it("has written no hosts.toml for the installer's test image", async () => {
      for (const { starling } of lab.nodes) {
        const names = async () => (await readdir(join(starling.dir, 'certs.d'))).join()
        await eventually(async () => (await names()).includes('upstream.test'), waiting)
        assert.doesNotMatch(await names(), /invalid/)
      }
    })

    it('keeps the layers of a pull that is repeated after a cancellation', async () => {
      const image = await buildImage({
        seed: 'retried',
        layers: [{ sizeBytes: 100 }, { sizeBytes: 4_000_000 }],
      })
      await lab.push('team/retried:1', image)
      const cancel = new AbortController()
      lab.proxy.setRate(800_000)
      const cancelled = assert.rejects(pull(first, 'team/retried:1', cancel.signal))
      await eventually(
        async () => (await ingestedBytes(first.containerd, image.layers[1]?.digest ?? assert.fail())) > 0,
        { ...waiting, intervalMs: 20 },
      )
      cancel.abort()
      await cancelled
      lab.proxy.setRate(Number.POSITIVE_INFINITY)
      await pull(first, 'team/retried:1')
      assert.equal(await missing(first, image), 0)
    })

    it('lets containerd discard the layers of excluded images', async () => {
      for (const name of ['team/hidden:1', 'team/app:debug']) {
        const image = await pushed(lab, name)
        await pull(first, name)
        await eventually(async () => (await missing(first, image)) === image.layers.length, waiting)
      }
    })

    it('frees every blob with its image', async () => {
      await collectImages(second)
      assert.deepEqual(await readdir(join(second.containerd.contentPath, 'blobs/sha256')), [])
    })

    it('removes only its own labels when it is turned off, and in a cleanup', async () => {
      const [own, imported] = [await pushed(lab, 'team/off:1'), await tinyImage('imported')]
      for (const [index, node] of lab.nodes.entries()) {
        await pull(node, 'team/off:1')
        await lab.import(index, `${registry}/team/imported:1`, imported)
        await node.containerd.ctr(
          'content',
          'label',
          own.root.digest,
          `containerd.io/gc.ref.content.other=${own.layers[0]?.digest}`,
        )
      }
      await setRetainLayers(first, false)
      await second.starling.stop()
      const cleanup = ['cleanup', '--containerd-config', join(second.starling.dir, 'none.toml')]
      await starlingOn(second, ...cleanup, '--dry-run')
      assert.equal(await missing(second, own), 0)
      await starlingOn(second, ...cleanup)
      for (const node of lab.nodes) {
        await eventually(
          async () => !(await node.containerd.ctr('content', 'ls')).includes('content.starling'),
          waiting,
        )
        assert.deepEqual(
          [await missing(node, own), await missing(node, imported)],
          [own.layers.length - 1, 0],
        )
      }
    })

    it("fails the installer's verification if containerd reads no hosts.toml", async () => {
      const { configFile } = second.containerd
      await writeFile(configFile, (await readFile(configFile, 'utf8')).replace('certs.d', 'elsewhere'))
      await second.containerd.restart()
      await second.starling.start()
      assert.equal((await verifyInstallation()).outcome, 'bypassed')
    })
  })
}

describe('retainLayers for layers that a pull does not request', { skip: skipPrefetch || beyondGate }, () => {
  for (const registryKind of ['open', 'token'] as const) {
    it(`covers a pull on a keeper, with a registry of the kind ${registryKind}`, async () => {
      await using undo = new AsyncDisposableStack()
      const lab = await startKeepLab(undo, { nodes: 2, discardsLayers: true, configure, registryKind })
      const image = await pushed(lab, 'team/app:1')
      await pull(lab.node(0), 'team/app:1')
      await runBriefly(lab.node(0), appName('1'))
      await waitKept(lab.node(1).starling, image, 2)
      {
        await using _ = disturb(lab.node(1))
        await pull(lab.node(1), 'team/app:1')
      }
      await eventually(async () => (await missing(lab.node(1), image)) === 0, waiting)
      await collectImages(lab.node(1))
      await eventually(async () => (await missing(lab.node(1), image)) === image.blobs.size, waiting)
    })
  }

  it('covers prefetched layers', async () => {
    await using undo = new AsyncDisposableStack()
    const lab = await startPrefetchLab(undo, {
      discardsLayers: true,
      configure: (config) => ({ ...withPrefetch(config), retainLayers: true }),
    })
    const run = (index: number, revision: string) =>
      lab.runPod(index, { images: [appName(revision)], revision })
    for (const index of [0, 1]) await run(index, '0')
    const image = await pushed(lab, 'team/app:1')
    await run(0, '1')
    await waitPrefetch(lab.node(1), ({ state }) => state === 'ready')
    await run(1, '1')
    await eventually(async () => (await prefetchLeases(lab.node(1))).length === 0, waiting)
    assert.equal(await missing(lab.node(1), image), 0)
  })
})
