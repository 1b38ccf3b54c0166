import assert from 'node:assert/strict'
import { it } from 'node:test'
import { mediaTypes } from '../../../../lib/base/core/media-types.ts'
import { isPlainIndex, listedBlobs } from '../../../../lib/mirror/access/rules/ordinary-layers.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'

const layer = {
  mediaType: 'application/vnd.oci.image.layer.v1.tar+gzip',
  digest: fakeDigest('layer'),
  size: 1,
}
const config = { ...layer, digest: fakeDigest('config') }
const manifest = { schemaVersion: 2, mediaType: mediaTypes.ociManifest, config, layers: [layer] }
const index = { schemaVersion: 2, mediaType: mediaTypes.ociIndex, manifests: [layer] }
const bytesOf = (document: object) => Buffer.from(JSON.stringify(document))

it('lists the blobs of an image manifest, and of no other document', () => {
  assert.deepEqual(Object.fromEntries(listedBlobs(bytesOf(manifest))), {
    [config.digest]: 'other',
    [layer.digest]: 'layer',
  })
  for (const document of [index, {}]) assert.equal(listedBlobs(bytesOf(document)).size, 0)
})

for (const [title, fields] of Object.entries({
  'is also the configuration': { config: layer },
  'has a foreign type': {
    layers: [{ ...layer, mediaType: 'application/vnd.docker.image.rootfs.foreign.diff.tar.gzip' }],
  },
  'has a list as its type': { layers: [{ ...layer, mediaType: [layer.mediaType] }] },
  'has URLs': { layers: [{ ...layer, urls: ['https://elsewhere.test/layer'] }] },
  'has a second spelling of a key': { layers: [{ ...layer, Digest: config.digest }] },
  'is in a manifest with a second spelling of a key': { Layers: [] },
  'is in a manifest that could be an index': { manifests: [] },
}))
  it(`a layer is not ordinary if it ${title}`, () =>
    assert.notEqual(listedBlobs(bytesOf({ ...manifest, ...fields })).get(layer.digest), 'layer'))

it('an index is plain only if no reader can take it for an image manifest', () => {
  assert.equal(isPlainIndex(bytesOf(index)), true)
  for (const fields of [{ layers: [] }, { config }, { Manifests: [] }, { mediaType: mediaTypes.ociManifest }])
    assert.equal(isPlainIndex(bytesOf({ ...index, ...fields })), false)
})
