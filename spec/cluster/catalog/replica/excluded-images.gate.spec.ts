import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { StoreBlob, StoreChange, StoreImage } from '../../../../lib/base/core/content-store.ts'
import { OfferFilter } from '../../../../lib/base/core/reference.ts'
import type { LocalInventory } from '../../../../lib/cluster/catalog/replica/local-inventory.ts'
import { AnnouncedStore, blob, image, only } from './store-changes.ts'
import { digestOf } from './support.ts'

const hub = 'docker.io'

describe('an excluded image', () => {
  const filter = new OfferFilter({ excluded: [/^docker\.io\/team\/secret:/, /:nightly$/] })
  const has = (local: LocalInventory, ...names: string[]) =>
    names.filter((name) => local.hasDigest(hub, digestOf(name)))
  const put = (name: string, target: string, layers: readonly string[]): StoreChange => ({
    type: 'image-put',
    image: image(name, target),
    blobs: [blob(target, layers, [hub]), ...layers.map((layer) => blob(layer, undefined, [hub]))],
  })

  it('shares only blobs that another image also uses, under any of its names', () => {
    const local = new AnnouncedStore(filter)
    assert.deepEqual(local.announce(put('docker.io/team/app:nightly', 'm', ['base', 'own'])), [])
    local.announce(put(`docker.io/team/app@${digestOf('m')}`, 'm', ['base', 'own']))
    local.announce(put('docker.io/team/secret:1', 's', ['base', 'key']))
    assert.deepEqual(has(local, 'm', 's', 'base', 'own', 'key'), [])
    local.announce(put('docker.io/team/open:1', 'o', ['base']))
    assert.deepEqual(has(local, 'm', 's', 'base', 'own', 'key', 'o'), ['base', 'o'])
    const released = only(local.announce(put('docker.io/team/app:1.0', 'm', ['base', 'own'])))
    assert.deepEqual(new Set(released.addedDigests), new Set(['m', 'own'].map(digestOf)))
    const gone = only(
      local.announce({ type: 'image-deleted', namespace: 'k8s.io', name: 'docker.io/team/app:1.0' }),
    )
    assert.deepEqual(new Set(gone.removedDigests), new Set(['m', 'own'].map(digestOf)))
  })

  it('does not share requested blobs that are stored before the image record', () => {
    const local = new AnnouncedStore(filter)
    local.expect(hub, digestOf('own'), { isExcluded: true })
    assert.deepEqual(local.announce({ type: 'blob-put', blob: blob('own', undefined, [hub]) }), [])
    assert.equal(only(local.announce(put('docker.io/team/open:1', 'o', ['own']))).addedDigests.length, 2)
  })

  it('is found among 10,000 images without scanning them', () => {
    const local = new AnnouncedStore(filter)
    const images: StoreImage[] = []
    const blobs: StoreBlob[] = []
    for (let number = 0; number < 10_000; number += 1) {
      const layers = Array.from({ length: 8 }, (_, index) => `${number} ${index}`)
      images.push(image(`docker.io/team/a${number}:${number % 2 === 0 ? 'nightly' : 1}`, `${number}`))
      blobs.push(blob(`${number}`, layers, [hub]), ...layers.map((layer) => blob(layer, undefined, [hub])))
    }
    local.announce({ type: 'snapshot', images, blobs })
    assert.equal(local.digestCount(hub), 45_000)
    const touched = local.apply(put('docker.io/team/secret:1', 's', ['key']))
    assert.equal(touched.size, 3, 'manifest, layer and tag')
    assert.deepEqual(has(local, 's', 'key'), [])
  })
})
