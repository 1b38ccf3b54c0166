import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { ContainerdClient } from '../../../../lib/adapters/stores/containerd/client.ts'
import { ContainerdCopies, recordsOf } from '../../../../lib/adapters/stores/containerd/kept-copies.ts'
import { createName } from '../../../../lib/adapters/stores/containerd/records.ts'
import { createContainerdStore } from '../../../../lib/adapters/stores/containerd/store.ts'
import { type KeptCopy, keptName, keptNamespace } from '../../../../lib/base/core/kept-image.ts'
import { imageKey, StoreView } from '../../../../lib/base/core/store-view.ts'
import { systemClock } from '../../../../lib/base/system/clock.ts'
import { quiet } from '../../../cluster/catalog/replica/catalog-node.ts'
import { wrongBlobs } from '../../../integration/containerd-lab.ts'
import { keptObjects } from '../../../integration/keep-lab.ts'
import { containerdAvailable, startContainerd } from '../../../support/containerd.ts'
import { containerdReleases } from '../../../support/containerd-release.ts'
import { eventually } from '../../../support/eventually.ts'
import { fakeDigest, recordingMetrics } from '../../../support/fake-cluster.ts'
import { writeOciArchive } from '../../../support/oci-files.ts'
import { buildImage, type TestBlob } from '../../../support/oci-image.ts'
import { tempFolder } from '../../../support/temp-folder.ts'

const image = await buildImage({ seed: 'kept', layers: [{ sizeBytes: 1000 }] })
const { mediaType, digest, size: sizeBytes } = image.root
const name = { registry: 'r.test', repository: 'app', digest, path: [], tags: [{ tag: '1', atMs: 1 }] }
const copy: KeptCopy = {
  ...name,
  sinceMs: 1,
  lastUsedMs: 1,
  isImport: false,
  reason: 'use',
  untilMs: Date.now() + 3_600_000,
}

const contentOf = (read: (blob: TestBlob) => AsyncIterable<Uint8Array>) => ({
  target: { mediaType, digest, sizeBytes },
  tags: () => ['1'],
  blobs: [...image.blobs].map(([digest, blob]) => ({
    digest,
    sizeBytes: blob.descriptor.size,
    labels: {},
    isLocal: true,
    read: () => read(blob),
  })),
})
const stored = contentOf(() => assert.fail('a stored blob is downloaded'))
const downloaded = contentOf((blob) => blob.bytes())

for (const release of containerdAvailable() ? [] : await containerdReleases()) {
  it(`in containerd ${release.series}, a kept copy shares its blobs, leaves nothing, and expires by itself`, {
    skip: release.skip,
  }, async (t) => {
    await using undo = new AsyncDisposableStack()
    const { path: dir } = undo.use(await tempFolder('kept'))
    const containerd = await startContainerd({ dir, release })
    undo.defer(() => containerd.kill())
    const store = new ContainerdCopies(containerd.socket)
    const broken = contentOf((blob) =>
      blob.descriptor.digest === digest ? assert.fail('lost') : blob.bytes(),
    )
    await assert.rejects(store.save(copy, broken))
    assert.deepEqual(await keptObjects({ containerd }), [])

    const archive = join(dir, 'image.tar')
    await writeOciArchive(archive, [{ name: 'r.test/app:1', image }])
    await containerd.ctr('images', 'import', '--no-unpack', archive)
    await store.save(copy, stored)
    await store.save({ ...copy, untilMs: copy.untilMs + 1000 }, stored)
    await store.sweep()
    await containerd.ctr('images', 'rm', '--sync', 'r.test/app:1')
    assert.deepEqual(await wrongBlobs(containerd, image), [])
    await containerd.ctr('--namespace', keptNamespace, 'images', 'rm', keptName(copy))
    await store.sweep()
    assert.deepEqual(await keptObjects({ containerd }), [])

    // The removal of an orphan leaves the other copies.
    const orphan = { ...copy, repository: 'orphan' }
    await store.save(copy, downloaded)
    const intact = await keptObjects({ containerd })
    await store.save(orphan, stored)
    await containerd.ctr('--namespace', keptNamespace, 'images', 'rm', keptName(orphan))
    await store.sweep()
    assert.deepEqual(await keptObjects({ containerd }), intact)

    // Masking leaves no file that a pull could reuse, and its small blobs share one collection.
    await store.save(copy, downloaded)
    const { mock } = t.mock.method(ContainerdClient.prototype, 'change')
    const masked = downloaded.blobs.map((blob) => ({ ...blob, isMasked: true }))
    await store.save({ ...copy, masks: 'all' }, { ...downloaded, blobs: masked, tags: () => [] })
    assert.deepEqual(await wrongBlobs(containerd, image), [...image.blobs.keys()])
    assert.equal(
      mock.calls.filter(({ arguments: [, request] }) => 'sync' in request && request.sync).length,
      1,
    )
    await store.save(copy, { ...downloaded, tags: () => [] })
    assert.deepEqual(
      (await keptObjects({ containerd })).sort(),
      [keptName(copy), recordsOf(copy).lease, ...image.blobs.keys()].sort(),
    )

    // An operator removes the copy while it is renewed.
    await store.save(copy, downloaded)
    const removing = contentOf(async function* (blob) {
      await containerd.ctr('--namespace', keptNamespace, 'images', 'rm', keptName(copy))
      yield* blob.bytes()
    })
    const blobs = removing.blobs.map((blob) => ({ ...blob, isLocal: blob.digest !== digest }))
    await assert.rejects(store.save(copy, { ...removing, blobs, isRenewal: true }), { code: 'NOT_FOUND' })
    assert.deepEqual(await keptObjects({ containerd }), [])

    await store.save(copy, downloaded)
    await store.save({ ...copy, untilMs: Date.now() - 1000 }, { ...stored, blobs: [] })
    await containerd.collect()
    const names = release.series.startsWith('1.') ? ['r.test/app:1', keptName(copy), digest] : []
    assert.deepEqual(await keptObjects({ containerd }), names)
  })
}

it('the copies that mask a common layer share one later collection, which removes its readable form', {
  skip: containerdAvailable(),
}, async (t) => {
  await using undo = new AsyncDisposableStack()
  const containerd = await startContainerd({ dir: undo.use(await tempFolder('kept')).path })
  undo.defer(() => containerd.kill())
  const store = new ContainerdCopies(containerd.socket)
  const copies = ['a', 'b', 'c'].map((repository) => ({ ...copy, repository }))
  for (const one of copies) await store.save(one, downloaded)
  const layer = image.layers[0]?.digest
  const blobs = downloaded.blobs.map((blob) => ({ ...blob, isMasked: blob.digest === layer, isCommon: true }))
  const { mock } = t.mock.method(ContainerdClient.prototype, 'change')
  const collections = () =>
    mock.calls.filter(({ arguments: [, request] }) => 'sync' in request && request.sync)
  t.mock.timers.enable({ apis: ['setTimeout'] })
  for (const one of copies) await store.save({ ...one, masks: 'layer' }, { ...downloaded, blobs })
  assert.equal(collections().length, 0)
  t.mock.timers.tick(10_000)
  t.mock.timers.reset()
  await eventually(() => collections().length > 0)
  await Promise.all(collections().map(({ result }) => result))
  assert.deepEqual([collections().length, await wrongBlobs(containerd, image)], [1, [layer]])
})

it('a list of names beyond the size limit of gRPC is read completely', {
  skip: containerdAvailable(),
}, async () => {
  await using undo = new AsyncDisposableStack()
  const containerd = await startContainerd({ dir: undo.use(await tempFolder('kept')).path })
  undo.defer(() => containerd.kill())
  using client = new ContainerdClient(containerd.socket)
  // Each name has 1 MiB of labels.
  const labels = Object.fromEntries(Array.from({ length: 256 }, (_, key) => [key, 'x'.repeat(4090)]))
  const names = Array.from({ length: 20 }, (_, index) => `r.test/app:${index}`)
  for (const name of names)
    await createName(client, keptNamespace, {
      name,
      labels,
      target: { mediaType, digest: fakeDigest(name), size: 1 },
    })
  assert.deepEqual((await client.images(keptNamespace)).map(({ name }) => name).sort(), names.sort())
})

it('the store follows each form of a copy, and neither kind of audit finds a difference', {
  skip: containerdAvailable(),
}, async () => {
  await using undo = new AsyncDisposableStack()
  const { path: dir } = undo.use(await tempFolder('kept'))
  const containerd = await startContainerd({ dir })
  undo.defer(() => containerd.kill())
  const archive = join(dir, 'image.tar')
  await writeOciArchive(archive, [{ name: 'r.test/app:1', image }])
  await containerd.ctr('images', 'import', '--no-unpack', archive)
  // The archive's index is garbage, and an audit could see its collection before the event arrives.
  await containerd.collect()
  const { socket } = containerd
  const store = createContainerdStore({
    socket,
    namespaces: ['k8s.io', keptNamespace],
    log: quiet,
    clock: systemClock,
    metrics: recordingMetrics(),
    timing: { settleDelayMs: 600_000 },
  })
  const view = new StoreView()
  let snapshots = 0
  await store.start((change) => {
    view.apply(change)
    if (change.type === 'snapshot') snapshots += 1
  })
  undo.defer(() => store.stop())
  await eventually(() => snapshots > 0)
  await store.audit()

  const labels = { 'containerd.io/distribution.source.r.test': 'app' }
  for (const isMasked of [false, true, false]) {
    if (isMasked) await containerd.ctr('images', 'rm', '--sync', 'r.test/app:1')
    const blobs = downloaded.blobs.map((blob) => ({
      ...blob,
      isMasked,
      ...(blob.digest === digest && { labels }),
    }))
    const saved = { ...copy, masks: String(isMasked) }
    await new ContainerdCopies(socket).save(saved, { ...downloaded, blobs })
    await eventually(
      () => view.images.get(imageKey(keptNamespace, keptName(copy)))?.kept?.masks === saved.masks,
    )
    for (const isRoutine of [true, false]) await store.audit(isRoutine)
    assert.deepEqual(
      Array.from(view.blobs.values(), (blob) => blob.isMasked === true),
      blobs.map(() => isMasked),
    )
    assert.deepEqual([snapshots, view.blobs.get(digest)?.repositories], [1, ['r.test/app']])
  }
})
