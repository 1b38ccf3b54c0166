import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import { ContainerdCopies } from '../../../../lib/adapters/stores/containerd/kept-copies.ts'
import { type KeptCopy, keptName, keptNamespace } from '../../../../lib/base/core/kept-image.ts'
import { wrongBlobs } from '../../../integration/containerd-lab.ts'
import { keptObjects } from '../../../integration/keep-lab.ts'
import { containerdAvailable, startContainerd } from '../../../support/containerd.ts'
import { containerdReleases } from '../../../support/containerd-release.ts'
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
  }, async () => {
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
    await containerd.ctr('leases', 'create', '--id', 'collect')
    await containerd.ctr('leases', 'rm', '--sync', 'collect')
    const names = release.series.startsWith('1.') ? ['r.test/app:1', keptName(copy), digest] : []
    assert.deepEqual(await keptObjects({ containerd }), names)
  })
}
