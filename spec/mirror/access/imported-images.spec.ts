import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { originOf } from '../../../lib/adapters/stores/containerd/labels.ts'
import { toStoreImage } from '../../../lib/adapters/stores/containerd/listing.ts'
import { pinnedLabels } from '../../../lib/base/core/image-labels.ts'
import type { Labels } from '../../../lib/base/core/image-writer.ts'
import { importedImages } from '../../../lib/mirror/access/imported-images.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const digest = fakeDigest('image')
const source = { 'containerd.io/distribution.source.a.io': 'app' }
const pin = { 'io.cattle.rke2.pinned': 'pinned' }

function isImport(labels: Labels, blobLabels: Labels, annotations = {}, name = 'a.io/app:1'): boolean {
  const target = { mediaType: '', digest, size: 1, annotations }
  const image = toStoreImage('k8s.io', { name, labels, target }) ?? assert.fail()
  const blob = { digest, sizeBytes: 1, children: [], ...originOf('k8s.io', blobLabels, undefined) }
  return [...importedImages({ type: 'image-put', image, blobs: [blob] })].length > 0
}

describe('an image in containerd', () => {
  it('is an import if ctr, Starling or RKE2 loaded it from an archive', () => {
    assert.ok(isImport({}, {}))
    assert.ok(isImport(pinnedLabels('/images/a.tar'), source))
    assert.ok(isImport(pin, source, { 'io.containerd.image.name': 'a.io/app:1' }))
  })

  it('is no import if it was pulled, also through a list or from an IPv6 address', () => {
    for (const labels of [{}, pin, pinnedLabels('/images/a.TXT')]) assert.ok(!isImport(labels, source))
    assert.ok(
      !isImport({}, { 'containerd.io/distribution.source.fd00::1': 'app' }, {}, '[fd00::1]:5000/app:1'),
    )
  })
})
