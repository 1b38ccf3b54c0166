// The life of a prefetch in a real containerd, with stand-ins for the cluster and the clock.

import assert from 'node:assert/strict'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { after, afterEach, before, describe, it } from 'node:test'
import { ContainerdClient } from '../../lib/adapters/stores/containerd/client.ts'
import { leasePrefetch } from '../../lib/adapters/stores/containerd/prefetch-leases.ts'
import { Snapshots, unpackObstacle } from '../../lib/adapters/stores/containerd/snapshots.ts'
import type { Digest } from '../../lib/base/core/digest.ts'
import { SpoolState } from '../../lib/base/core/spool.ts'
import { hostPlatform } from '../../lib/base/system/host-platform.ts'
import { chainedLayers } from '../../lib/images/prefetch/plan/layers.ts'
import { stalledMs } from '../../lib/images/prefetch/plan/planner.ts'
import { DownloadTurn } from '../../lib/images/prefetch/plan/turns.ts'
import { MarkGossip } from '../images/prefetch/gossip.ts'
import { fastestSnapshotter, startContainerd, type TestContainerd } from '../support/containerd.ts'
import { eventually } from '../support/eventually.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { bytesBlob } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { skipWithout } from '../support/requirements.ts'
import { beyondGate, testedReleases } from '../support/scope.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { skipLab } from './containerd-lab.ts'
import { waiting } from './keep-lab.ts'
import { filesOf, prefetchLeasePrefix, prefetchLeases } from './prefetch-lab.ts'
import { bytesOf, documents, image, type Options, prefetcherOn } from './prefetcher.ts'

const name = 'registry.test/team/app:1'

for (const release of await testedReleases())
  describe(`prefetches in containerd ${release.series}`, { skip: skipLab || release.skip }, () => {
    const undo = new AsyncDisposableStack()
    const snapshotter = fastestSnapshotter()
    let containerd: TestContainerd
    let dir: string
    const start = (more?: Partial<Options>) => prefetcherOn(containerd, snapshotter, more)
    const snapshots = (...args: string[]) =>
      containerd.ctr('snapshots', '--snapshotter', snapshotter, ...args)
    const stored = async () =>
      ((await snapshots('ls')) + (await containerd.ctr('content', 'ls'))).match(
        /^(?:sha256|starling)\S+/gm,
      ) ?? []

    async function filesAfterImport(into: TestContainerd, using: string): Promise<string> {
      await into.ctr('images', 'import', '--no-unpack', join(dir, 'image.tar'))
      return filesOf(into, name, using).finally(() => into.ctr('images', 'rm', '--sync', name))
    }

    before(async () => {
      dir = undo.use(await tempFolder('prefetch')).path
      containerd = await startContainerd({ dir, release, snapshotter })
      undo.defer(() => containerd.kill())
      await writeOciArchive(join(dir, 'image.tar'), [{ name, image }])
    })
    afterEach(() => containerd.releaseLeases(prefetchLeasePrefix))
    after(() => undo.disposeAsync())

    if (unpackObstacle(release.version ?? '', snapshotter))
      return void it('are skipped', async () => {
        await using node = start()
        await node.reaches('skipped')
        assert.deepEqual(await prefetchLeases({ containerd }), [])
      })

    it('commit no layer that lacks its diff ID or is damaged, and release the rest', async () => {
      const [first, second = '', third = ''] = image.diffs.map(({ descriptor }) => descriptor.digest)
      const config = Buffer.from(documents[1].toString().replace(second, third))
      const truncated = await bytesBlob(
        '',
        (await buffer(bytesOf(image, image.layers[1]?.digest ?? assert.fail()))).subarray(0, 9000),
      )
      const manifest = JSON.parse(documents[0].toString())
      manifest.layers[1] = { ...manifest.layers[1], digest: truncated.descriptor.digest, size: 9000 }
      const read = (_: unknown, digest: Digest) => (image.blobs.get(digest) ?? truncated).bytes()
      for (const faulty of [
        [documents[0], config],
        [Buffer.from(JSON.stringify(manifest)), documents[1]],
      ] as const) {
        await using node = start({
          readImage: async () => faulty,
          openPeers: async () => ({ read, [Symbol.dispose]() {} }),
        })
        await node.prefetcher.apply([node.wanted])
        await eventually(() => node.prefetcher.views()[0]?.state === 'skipped', waiting)
        assert.deepEqual((await snapshots('ls')).match(/^(?:sha256|starling)\S+/gm), [first])
        await node.prefetcher.apply([node.wanted])
        assert.deepEqual(await stored(), [])
      }
    })

    it('begin no download once the workload has left the node', async () => {
      let documentsOnPeers: typeof documents | undefined
      await using node = start({ readImage: async () => documentsOnPeers })
      const before = await node.reaches('waiting')
      const plan = [{ ...node.wanted, mayStart: false }]
      await node.prefetcher.apply(plan)
      documentsOnPeers = documents
      node.time.aheadMs = 10_000
      await node.prefetcher.apply(plan)
      assert.deepEqual(
        [await stored(), await prefetchLeases({ containerd }), node.prefetcher.views()],
        [[], [], [before]],
      )
      await node.reaches('ready')
    })

    it('are released as soon as their workload has left, and count as no saved traffic', async (t) => {
      const onUsed = t.mock.fn()
      let hasLeft = false
      await using node = start({ hasLeft: () => hasLeft, onUsed })
      await node.reaches('ready')
      hasLeft = true
      await node.prefetcher.apply([node.wanted])
      assert.deepEqual(
        [await stored(), node.outcomes, node.prefetcher.views(), onUsed.mock.calls],
        [[], ['unused'], [], []],
      )
    })

    it('unpack the first layers while a peer has the only turn for the last one', async () => {
      const digests = image.layers.map(({ digest }) => digest)
      const [gossip, read] = [new MarkGossip([0, 0, 0]), [] as Digest[]]
      for (const digest of digests) gossip.hold(1, digest)
      gossip.advance()
      const turn = new DownloadTurn('registry.test', digests)
      while (!turn.step(gossip.view(2), gossip.nowMs)) gossip.advance(100)
      gossip.announce(2, 'claims', turn.claims())
      for (const digest of digests.slice(0, -1)) gossip.hold(2, digest)
      gossip.advance()
      await using node = start({
        cluster: () => gossip.view(0, { offers: (_, digest) => read.includes(digest) }),
        openPeers: async () => ({
          read(_, digest) {
            read.push(digest)
            return bytesOf(image, digest)
          },
          [Symbol.dispose]() {},
        }),
      })
      await node.prefetcher.apply([node.wanted])
      await eventually(
        async () => (await snapshots('ls')).match(/Committed/g)?.length === digests.length - 1,
        waiting,
      )
      assert.deepEqual(read, digests.slice(0, -1))
      assert.ok(node.downloads.isClaimed('registry.test', digests))
      gossip.hold(2, digests.at(-1) ?? '')
      gossip.advance()
      await node.reaches('ready')
      assert.deepEqual(read, digests)
    })

    it('write nothing unless the disk can spare the unpacked size too', async () => {
      const blobBytes = image.layers.reduce((sum, { size }) => sum + size, 0)
      for (const spareBytes of [2 * blobBytes, undefined]) {
        await using node = start({ spareBytes: async () => spareBytes })
        await eventually(async () => (await node.reaches('waiting')).reason?.includes('disk'), waiting)
        assert.deepEqual(await stored(), [])
      }
    })

    it('wait while a pull is unpacking, and restart a download that broke off', async () => {
      await containerd.ctr('snapshots', '--snapshotter', snapshotter, 'prepare', 'extract-1 sha256:other')
      let failures = 1
      async function* read(_: unknown, digest: Digest) {
        yield* bytesOf(image, digest)
        if (digest === image.layers[1]?.digest && failures-- > 0) throw new Error('digest mismatch')
      }
      await using node = start({ openPeers: async () => ({ read, [Symbol.dispose]() {} }) })
      await eventually(async () => (await node.reaches('waiting')).sizeBytes, waiting)
      assert.deepEqual(await stored(), [])
      await snapshots('rm', 'extract-1 sha256:other')
      await node.reaches('ready')
      assert.equal((await stored()).length, 2 * image.layers.length)
    })

    it('leave no snapshot behind, whenever unpacking is aborted', async (t) => {
      const client = new ContainerdClient(containerd.socket)
      t.after(() => client.close())
      const lease = await leasePrefetch(client, 'aborted', Date.now() + stalledMs, [])
      // The blob is not stored, so no attempt can succeed.
      const layer = chainedLayers(...documents, hostPlatform())?.[0] ?? assert.fail()
      const unpacker = new Snapshots(client, snapshotter)
      for (let delayMs = 0; delayMs < 20; delayMs++)
        await assert.rejects(unpacker.unpack(layer, lease, AbortSignal.timeout(delayMs)))
      assert.deepEqual(await stored(), [])
    })

    it('offer an unfinished layer only under its own name, and to one attempt of a pull', async () => {
      const rest = Promise.withResolvers<void>()
      async function* read(_: unknown, digest: Digest) {
        if (digest !== image.layers[0]?.digest) await rest.promise
        yield* bytesOf(image, digest)
      }
      await using node = start({
        openPeers: async () => ({ read, [Symbol.dispose]() {} }),
      })
      const { downloads } = node
      const blob = { ...node.wanted, digest: image.layers[1]?.digest ?? assert.fail() }
      await node.reaches('downloading')
      await eventually(() => downloads.spoolOf(blob), waiting)
      const { digest, size } = image.layers[0] ?? assert.fail()
      const committed = await downloads.spoolOf({ ...blob, digest })
      assert.equal(committed && new SpoolState(committed).end, size)
      for (const other of [
        { repository: 'open/web' },
        { registry: 'other.test' },
        { digest: image.root.digest },
      ]) {
        assert.equal(await downloads.spoolOf({ ...blob, ...other }), undefined)
        assert.equal(downloads.sourceOf({ ...blob, ...other }, true), undefined)
      }
      assert.deepEqual([downloads.sourceOf(blob, false), downloads.sourceOf(blob, true)], ['0', undefined])
      rest.resolve()
      await node.reaches('ready')
      assert.equal(await downloads.spoolOf(blob), undefined)
    })

    it('follow the progress of an update, and are released when it is abandoned or stalls', async () => {
      for (const end of ['abandoned', 'stalled']) {
        await using node = start()
        await node.reaches('ready')
        const later = { ...node.wanted, untilMs: node.wanted.untilMs + 600_000 }
        await eventually(async () => {
          await node.prefetcher.apply([later])
          return (
            (await prefetchLeases({ containerd })).map((id) => id.endsWith(`-${later.untilMs}`)).join() ===
            'true'
          )
        }, waiting)
        await node.prefetcher.apply([])
        assert.ok((await node.prefetcher.makeSpace()).writtenBytes > 600_000)
        node.time.aheadMs = end === 'stalled' ? stalledMs + 600_000 : 60_000
        await node.prefetcher.apply(end === 'stalled' ? [{ ...later, mayStart: false }] : [])
        assert.deepEqual([await stored(), node.outcomes, node.prefetcher.views()], [[], ['unused'], []])
      }
    })

    it('outlast a restart, until the next process releases them', async () => {
      await using first = start()
      await first.reaches('ready')
      await first.prefetcher.stop(false)
      await using second = start()
      await second.prefetcher.apply([])
      assert.notDeepEqual(await stored(), [])
      second.time.aheadMs = 60_000
      await second.prefetcher.apply([])
      assert.deepEqual(await stored(), [])
    })

    it('count the data of an earlier process as space that a kept copy can have', async () => {
      await using first = start()
      await first.reaches('ready')
      const bytes = (await first.prefetcher.makeSpace()).writtenBytes
      await first.prefetcher.stop(false)
      await using second = start()
      await second.reaches('ready')
      assert.ok(bytes > 0)
      assert.equal((await second.prefetcher.makeSpace()).writtenBytes, bytes)
      await second.prefetcher.stop(true)
    })

    it('expire without Starling', { skip: beyondGate }, async () => {
      await using node = start()
      await node.reaches('ready', [{ ...node.wanted, untilMs: Date.now() + 10_000 }])
      await node.prefetcher.stop(false)
      await eventually(
        async () => {
          await containerd.collect()
          return (await stored()).length === 0
        },
        { ...waiting, intervalMs: 1000 },
      )
    })

    for (const using of new Set([snapshotter, 'native']))
      it(`yield the files of an ordinary unpack with ${using}, also after a power cut`, {
        skip: beyondGate || skipWithout('mkfs.ext4'),
      }, async () => {
        const expected = await filesAfterImport(containerd, using)
        const [disk, path] = [join(dir, `${using}.img`), join(dir, using)]
        await runOrFail('mkfs.ext4', ['-q', disk, '64M'])
        await mkdir(path)
        async function onDisk(file: string, work: (node: TestContainerd) => Promise<void>) {
          await using mounted = new AsyncDisposableStack()
          await runOrFail('mount', ['-o', 'loop', file, path])
          mounted.defer(async () => void (await runOrFail('umount', ['--lazy', path])))
          await work(mounted.adopt(await startContainerd({ dir: path, release }), (node) => node.kill()))
        }
        await onDisk(disk, async (node) => {
          await using before = prefetcherOn(node, using)
          await before.reaches('ready')
          // The copy lacks whatever the kernel has not yet written to the device.
          await runOrFail('cp', [disk, `${disk}.cut`])
        })
        await onDisk(`${disk}.cut`, async (node) => {
          const listed = await node.ctr('snapshots', '--snapshotter', using, 'ls')
          assert.equal(listed.match(/Committed/g)?.length, image.layers.length)
          assert.equal(await filesAfterImport(node, using), expected)
        })
      })
  })
