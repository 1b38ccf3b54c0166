import assert from 'node:assert/strict'
import { it, type TestContext } from 'node:test'
import { PullPriority } from '../../../lib/images/copies/pull-priority.ts'
import { CopyWriter } from '../../../lib/images/keep/copy-writer.ts'
import { LocalImages } from '../../../lib/images/keep/plan/local-images.ts'
import { fakeMirror } from '../../support/fake-mirror.ts'
import { keptCopy, layoutConfig } from '../../support/fixtures.ts'
import { buildImage, type TestImage } from '../../support/oci-image.ts'
import { expectedBytes, quietPorts } from '../../support/store-testing.ts'

/** Saves a copy of an image whose blobs are all stored, and returns the digests that it requests from the mirror. */
async function downloadsOf(
  t: TestContext,
  image: TestImage,
  { hidden, masked }: Record<string, string | undefined>,
  priority = new PullPriority(quietPorts().clock, () => false),
) {
  const config = await layoutConfig(t, [{ name: 'unshared.test/secret:1', image }])
  const downloaded = fakeMirror(t, image)
  const copy = keptCopy({ digest: image.root.digest })
  const local = new LocalImages()
  const blobs = [...image.blobs].map(([digest, blob]) => ({
    digest,
    sizeBytes: blob.descriptor.size,
    sources: [],
    ...(digest === masked && { isMasked: true as const }),
    children: undefined,
  }))
  local.apply({ type: 'snapshot', images: [], blobs })
  const writer = new CopyWriter({
    config: () => config,
    local,
    priority,
    readManifest: (_, digest) => expectedBytes(image, digest),
    isOffered: (registry, digest) => registry !== copy.registry || digest !== hidden,
    isOnPeer: () => true,
    isPrivate: () => false,
    reader: () => undefined,
    registryOf: () => undefined,
    claim: () => assert.fail('a peer has every blob'),
    verify: async () => {},
  })
  // The store requests the tags just before it publishes the copy.
  const reportCopy = () => {
    t.mock.method(local, 'copy', () => copy)
    t.mock.method(local, 'contentOf', () => ({ blobs, isComplete: true }))
    return []
  }
  await writer.save(copy, reportCopy, t.signal)
  return downloaded
}

it('a new copy downloads a stored layer that the node does not offer, so that a peer authorizes it', async (t) => {
  const image = await buildImage({ seed: 'app', layers: [{ sizeBytes: 10 }, { sizeBytes: 20 }] })
  const hidden = image.layers[0]?.digest
  assert.deepEqual(await downloadsOf(t, image, { hidden }), [image.root.digest, hidden])
})

it('a new copy gets a masked layer of another copy only through the mirror', async (t) => {
  const image = await buildImage({ seed: 'app', layers: [{ sizeBytes: 10 }] })
  const layer = image.layers[0]?.digest
  assert.deepEqual(await downloadsOf(t, image, { masked: layer }), [image.root.digest, layer])
})

it('a new copy pauses for running pulls only if it has to download a layer', async (t) => {
  const image = await buildImage({ seed: 'app', layers: [{ sizeBytes: 10 }] })
  const layer = image.layers[0]?.digest
  const priority = new PullPriority(quietPorts().clock, () => false)
  const { mock } = t.mock.method(priority, 'pausesCopies')
  await downloadsOf(t, image, { masked: layer }, priority)
  assert.equal(mock.callCount(), 0)
  await downloadsOf(t, image, { hidden: layer }, priority)
  assert.ok(mock.callCount() > 0)
})
