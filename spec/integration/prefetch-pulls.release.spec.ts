// Pulls through CRI that meet a prefetch at a bad moment.

import assert from 'node:assert/strict'
import { statfsSync } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { describe, it } from 'node:test'
import { ContainerdClient } from '../../lib/adapters/stores/containerd/client.ts'
import { leasePrefetch } from '../../lib/adapters/stores/containerd/prefetch-leases.ts'
import { unpackObstacle } from '../../lib/adapters/stores/containerd/snapshots.ts'
import type { Digest } from '../../lib/base/core/digest.ts'
import { diskLimits, spareBytes } from '../../lib/base/core/disk-space.ts'
import { hostPlatform } from '../../lib/base/system/host-platform.ts'
import { jobIdOf } from '../../lib/images/prefetch/job.ts'
import { chainedLayers } from '../../lib/images/prefetch/plan/layers.ts'
import { mountDisk } from '../robustness/disk.ts'
import { startContainerd } from '../support/containerd.ts'
import { type ContainerdRelease, containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage } from '../support/oci-image.ts'
import {
  type Script,
  type SeenRequest,
  startScriptedRegistry,
  writeHead,
} from '../support/scripted-registry.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { skipLab, wrongBlobs } from './containerd-lab.ts'
import { fillTo, waiting } from './keep-lab.ts'
import { filesOf, prefetchLeases } from './prefetch-lab.ts'
import { bytesOf, documents, image, prefetcherOn } from './prefetcher.ts'

const snapshotter = 'overlayfs'
const layers = chainedLayers(...documents, hostPlatform()) ?? assert.fail()
const releases = (await containerdReleases()).filter(
  ({ version = '' }) => !unpackObstacle(version, snapshotter),
)

/** A containerd on a disk of 1 GiB, and a registry with the test's image. */
async function startNode(undo: AsyncDisposableStack, release: ContainerdRelease, script?: Script) {
  const { path: dir } = undo.use(await tempFolder('prefetch'))
  await mountDisk(dir, undo)
  const containerd = await startContainerd({ dir, release, snapshotter, cri: {} })
  undo.defer(() => containerd.kill())
  const seen: SeenRequest[] = []
  const { url } = undo.use(await startScriptedRegistry('registry', image, seen, script))
  const name = `${new URL(url).host}/team/app:1`
  const cri = undo.use(openCri(containerd.socket))
  const snapshots = () => containerd.ctr('snapshots', '--snapshotter', snapshotter, 'ls')
  async function collect(): Promise<void> {
    await containerd.collect()
  }
  /** Checks the pulled image, and that nothing remains after its removal. */
  async function verify(): Promise<void> {
    await collect()
    assert.deepEqual(await wrongBlobs(containerd, image), [])
    assert.match(await filesOf(containerd, name, snapshotter), /\.\/first.*\.\/second/s)
    await cri.removeImage(name)
    await collect()
    const lists = [
      await snapshots(),
      await containerd.ctr('content', 'ls'),
      await containerd.ctr('content', 'active'),
    ]
    assert.doesNotMatch(lists.join('\n'), /sha256|starling/)
  }
  return { dir, containerd, seen, snapshots, collect, verify, pull: () => cri.pull(name) }
}

for (const release of releases)
  describe(`a pull on containerd ${release.series}`, { skip: skipLab }, () => {
    const last = layers.at(-1) ?? assert.fail()
    const stages = { manifest: image.root, configuration: image.config, 'last layer': last }
    for (const [stage, held] of Object.entries(stages))
      it(`succeeds if the prefetch's lease expires while it waits for the ${stage}`, async () => {
        await using undo = new AsyncDisposableStack()
        const expired = Promise.withResolvers<void>()
        const isHeld = ({ what }: SeenRequest) => what.startsWith('GET') && what.endsWith(held.digest)
        const node = await startNode(undo, release, (request, answer) => {
          if (!isHeld(request)) return false
          writeHead(answer, false)
          answer.response.flushHeaders()
          void expired.promise.then(() => answer.response.end(answer.bytes))
          return true
        })
        async function* read(_: unknown, digest: Digest) {
          if (digest === last.digest) await expired.promise
          yield* bytesOf(image, digest)
        }
        const openPeers = async () => ({ read, [Symbol.dispose]() {} })
        const { prefetcher, wanted } = undo.use(prefetcherOn(node.containerd, snapshotter, { openPeers }))
        await prefetcher.apply([wanted])
        await eventually(
          async () => (await node.snapshots()).match(/Committed/g)?.length === layers.length - 1,
          waiting,
        )
        const pulled = node.pull()
        await eventually(() => node.seen.some(isHeld), waiting)

        // A lease cannot be shortened, so one that expires soon takes over.
        const client = undo.adopt(new ContainerdClient(node.containerd.socket), (one) => one.close())
        const resources = layers.flatMap(({ digest, chainId }) => [
          { id: digest, type: 'content' } as const,
          { id: chainId, type: `snapshots/${snapshotter}` } as const,
        ])
        await leasePrefetch(client, jobIdOf(wanted), Date.now() + 3000, resources)
        await eventually(() => node.collect().then(async () => (await prefetchLeases(node)).length === 0), {
          ...waiting,
          intervalMs: 1000,
        })
        expired.resolve()
        await pulled
        await prefetcher.stop(true)
        await node.verify()
      })

    it('unpacks a layer again that the prefetch has unpacked, but not yet committed', async (t) => {
      await using undo = new AsyncDisposableStack()
      const node = await startNode(undo, release)
      const [applied, pulled] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
      const { unary } = ContainerdClient.prototype
      t.mock.method(
        ContainerdClient.prototype,
        'unary',
        async function (this: ContainerdClient, ...args: Parameters<typeof unary>) {
          if ('name' in args[1] && args[1].name === last.chainId) {
            applied.resolve()
            await pulled.promise
          }
          return unary.apply(this, args)
        },
      )
      const { prefetcher, wanted, reaches } = undo.use(prefetcherOn(node.containerd, snapshotter))
      await prefetcher.apply([wanted])
      await applied.promise
      assert.ok(prefetcher.isWorkingOn([last.digest]))
      await node.pull()
      assert.match(
        await node.snapshots(),
        new RegExp(`^${last.chainId} .*^starling-prefetch-\\S+ +\\S+ +Active`, 'ms'),
      )
      pulled.resolve()
      await reaches('ready')
      assert.doesNotMatch(await node.snapshots(), /starling/)
      await prefetcher.stop(true)
      await node.verify()
    })

    it('succeeds after the prefetch of a highly compressible layer, which stops before the disk is full', async (t) => {
      await using undo = new AsyncDisposableStack()
      const node = await startNode(undo, release)
      const zeros = await buildImage({
        seed: 'zeros',
        layers: [{ sizeBytes: 2 ** 28, content: 'zeros', gzip: true }],
      })
      await fillTo(node.dir, 78)
      let peakPercent = 0
      const { prefetcher, wanted } = undo.use(
        prefetcherOn(node.containerd, snapshotter, {
          readImage: () =>
            Promise.all([
              buffer(bytesOf(zeros, zeros.root.digest)),
              buffer(bytesOf(zeros, zeros.config.digest)),
            ]),
          openPeers: async () => ({ read: (_, digest) => bytesOf(zeros, digest), [Symbol.dispose]() {} }),
          spareBytes: async () => spareBytes(disk(), diskLimits(85).admit),
        }),
      )
      function disk() {
        const { bavail, blocks, bsize } = statfsSync(node.dir)
        peakPercent = Math.max(peakPercent, 100 - (100 * bavail) / blocks)
        return { freeBytes: bavail * bsize, sizeBytes: blocks * bsize }
      }
      await prefetcher.apply([wanted])
      await eventually(() => disk() && prefetcher.views()[0]?.state === 'skipped', {
        ...waiting,
        intervalMs: 5,
      })
      t.diagnostic(`the disk reached ${peakPercent.toFixed(1)} %`)
      assert.ok(peakPercent >= 80 && peakPercent < 99, `${peakPercent} %`)
      await Promise.all([node.pull(), prefetcher.apply([wanted])])
      assert.deepEqual(await prefetchLeases(node), [])
      await node.verify()
    })
  })
