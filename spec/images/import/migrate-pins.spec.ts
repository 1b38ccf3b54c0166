import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { imageLabels } from '../../../lib/base/core/image-labels.ts'
import type { Labels } from '../../../lib/base/core/image-writer.ts'
import { migratePins, needsMigration } from '../../../lib/images/import/cluster/migrate-pins.ts'
import { importsIn, unpinBuild } from '../../../lib/images/import/cluster/pins.ts'
import { readReleased } from '../../support/released-fixtures.ts'
import { MemoryStore } from './histories/memory-store.ts'

interface Recorded {
  readonly images: readonly { name: string; labels: Labels; target: { digest: Digest } }[]
  readonly blobs: readonly { digest: Digest; bytes: string }[]
}

const host = { os: 'linux', architecture: 'amd64', variant: undefined }
/** Both tags were imported, and a pull has moved the second one since. */
const [app, web] = ['upstream.test:5000/team/app:1', 'upstream.test:5000/team/web:latest']

async function migrated(declared: readonly string[] = [], prepare = (_: MemoryStore) => {}) {
  const { nodes } = readReleased<{ nodes: { containerd: Record<string, Recorded> }[] }>('ad914ed2', 'imports')
  const { images, blobs } = nodes[0]!.containerd['k8s.io']!
  const store = new MemoryStore()
  for (const { digest, bytes } of blobs) store.blobs.set(digest, Buffer.from(bytes, 'hex'))
  for (const { name, target, labels } of images) store.name(name, target.digest, labels)
  const targetOf = (start: string) => images.find(({ name }) => name.startsWith(start))!.target.digest
  const digests = {
    app: targetOf(`${app}@`),
    web: targetOf(`${web}@`),
    pulled: store.images.get(web)?.target,
  }
  prepare(store)
  assert.ok(needsMigration(await store.writer.images()))
  await migratePins(store.writer, host, (name) => declared.includes(name))
  assert.ok(!needsMigration(await store.writer.images()))
  const pins = importsIn(await store.writer.images()).pins.toSorted((a, b) => a.name.localeCompare(b.name))
  return { store, digests, pins }
}

describe('the recorded imports of version 0.6.0', () => {
  it('stay pinned with their terms, and a tag that has moved on is not taken back', async () => {
    const { store, digests, pins } = await migrated()
    assert.partialDeepStrictEqual(pins, [
      { name: app, digest: digests.app, copies: '2', platforms: ['linux/amd64'] },
      { name: `upstream.test:5000/team/web@${digests.web}`, digest: digests.web, copies: '2' },
    ])
    assert.ok(pins.every(({ sizeBytes }) => sizeBytes > 500))
    assert.deepEqual(
      [app, web].map((name) => store.images.get(name)?.target),
      [digests.app, digests.pulled],
    )
    store.collect()
    assert.ok(store.has(digests.app) && store.has(digests.web))
  })

  it('leave no pin behind once they are released', async () => {
    const { store, pins } = await migrated()
    for (const pin of pins) await unpinBuild(store.writer, pin)
    const pinned = store.images.values().filter(({ labels }) => imageLabels.pinned in labels)
    assert.deepEqual([...pinned], [])
  })

  it('keep their name if an entry decides on the tag', async () => {
    const { pins } = await migrated([web])
    assert.deepEqual(
      pins.map(({ name }) => name),
      [app, web],
    )
  })

  it('are converted although their layers are missing, so that peers can repair them', async () => {
    const { pins } = await migrated([], (store) => {
      for (const [digest, bytes] of store.blobs)
        if (bytes[0] !== '{'.charCodeAt(0)) store.blobs.delete(digest)
    })
    assert.equal(pins.length, 2)
  })
})
