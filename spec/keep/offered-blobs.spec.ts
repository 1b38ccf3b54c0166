import assert from 'node:assert/strict'
import { it } from 'node:test'
import { CopyWriter } from '../../lib/keep/copy-writer.ts'
import { LocalImages } from '../../lib/keep/plan/local-images.ts'
import { PullPriority } from '../../lib/keep/pull-priority.ts'
import { fakeMirror } from '../support/fake-mirror.ts'
import { keptCopy, layoutConfig } from '../support/fixtures.ts'
import { buildImage } from '../support/oci-image.ts'
import { expectedBytes, quietPorts } from '../support/store-testing.ts'

it('a new copy downloads a stored layer that the node does not offer, so that a peer authorizes it', async (t) => {
  const image = await buildImage({ seed: 'app', layers: [{ sizeBytes: 10 }, { sizeBytes: 20 }] })
  const hidden = image.layers[0]?.digest
  const config = await layoutConfig(t, [{ name: 'unshared.test/secret:1', image }])
  const downloaded = fakeMirror(t, image)
  const copy = keptCopy({ digest: image.root.digest })
  const local = new LocalImages()
  const blobs = [...image.blobs].map(([digest, blob]) => ({
    digest,
    sizeBytes: blob.descriptor.size,
    sources: [],
    children: undefined,
  }))
  local.apply({ type: 'snapshot', images: [], blobs })
  const writer = new CopyWriter({
    config: () => config,
    local,
    priority: new PullPriority(quietPorts().clock, () => false),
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
  assert.deepEqual(downloaded, [copy.digest, hidden])
})
