import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { StoreChange } from '../../../../lib/base/core/content-store.ts'
import { maxDepth } from '../../../../lib/cluster/catalog/replica/reach.ts'
import { AnnouncedStore, blob, image, only } from './store-changes.ts'
import { digestOf } from './support.ts'

const hub = 'docker.io'

const alpine: StoreChange = {
  type: 'image-put',
  image: image('docker.io/library/alpine:3', 'index'),
  blobs: [
    blob('index', ['amd64', 'arm64']),
    blob('amd64', ['config', 'layer']),
    blob('config'),
    blob('layer'),
  ],
}

describe('the local inventory', () => {
  it('offers the stored platform of a multi-platform image', () => {
    const local = new AnnouncedStore()
    const change = only(local.announce(alpine))
    assert.equal(change.registry, hub)
    assert.deepEqual(
      new Set(change.addedDigests),
      new Set(['index', 'amd64', 'config', 'layer'].map(digestOf)),
    )
    assert.deepEqual(change.addedTags, [
      { repository: 'library/alpine', tag: '3', digest: digestOf('index') },
    ])
    assert.ok(!local.hasDigest(hub, digestOf('arm64')))
  })

  it('offers the other platform when it arrives', () => {
    const local = new AnnouncedStore()
    local.announce(alpine)
    const change = only(local.announce({ type: 'blob-put', blob: blob('arm64', ['config-arm']) }))
    assert.deepEqual(change.addedDigests, [digestOf('arm64')])
    assert.deepEqual(only(local.announce({ type: 'blob-put', blob: blob('config-arm') })).addedDigests, [
      digestOf('config-arm'),
    ])
  })

  it('withdraws blobs that only a removed image referenced', () => {
    const local = new AnnouncedStore()
    local.announce(alpine)
    local.announce({
      type: 'image-put',
      image: image('docker.io/me/tool:1', 'tool'),
      blobs: [blob('tool', ['layer', 'tool-layer']), blob('tool-layer')],
    })
    const change = only(
      local.announce({ type: 'image-deleted', namespace: 'k8s.io', name: 'docker.io/library/alpine:3' }),
    )
    assert.deepEqual(new Set(change.removedDigests), new Set(['index', 'amd64', 'config'].map(digestOf)))
    assert.equal(change.removedTags.length, 1)
    assert.ok(local.hasDigest(hub, digestOf('layer')))
  })

  it('withdraws a tag and its descendants when its target is deleted', () => {
    const local = new AnnouncedStore()
    local.announce(alpine)
    const change = only(local.announce({ type: 'blob-deleted', digest: digestOf('index') }))
    assert.equal(change.removedTags.length, 1)
    assert.equal(change.removedDigests.length, 4)
  })

  it('reports a moved tag as one removal and one addition', () => {
    const local = new AnnouncedStore()
    local.announce(alpine)
    const change = only(
      local.announce({
        type: 'image-put',
        image: image('docker.io/library/alpine:3', 'amd64'),
        blobs: [],
      }),
    )
    assert.deepEqual(change.addedTags, [
      { repository: 'library/alpine', tag: '3', digest: digestOf('amd64') },
    ])
    assert.equal(change.removedTags[0]?.digest, digestOf('index'))
    assert.deepEqual(change.removedDigests, [digestOf('index')])
    assert.deepEqual(change.addedDigests, [])
  })

  it('offers the content of an excluded tag, but not the tag', () => {
    const local = new AnnouncedStore()
    const change = only(
      local.announce({ type: 'image-put', image: image('alpine:latest', 'm'), blobs: [blob('m', [])] }),
    )
    assert.deepEqual(change.addedDigests, [digestOf('m')])
    assert.deepEqual(change.addedTags, [])
    assert.ok(local.hasRepository(hub, 'library/alpine'))
  })

  it('withholds a corrupt blob and its tag until it is repaired', () => {
    const damaged = new Set([digestOf('index'), digestOf('layer')])
    const local = new AnnouncedStore(undefined, (digest) => damaged.has(digest))
    const { addedDigests, addedTags } = only(local.announce(alpine))
    assert.deepEqual([new Set(addedDigests), addedTags], [new Set(['amd64', 'config'].map(digestOf)), []])
    damaged.delete(digestOf('index'))
    const right = only(local.announce(digestOf('index')))
    assert.deepEqual([right.addedDigests, right.addedTags.length], [[digestOf('index')], 1])
  })

  it('makes no claim about the tag of an image that was pulled by digest', () => {
    const local = new AnnouncedStore()
    const name = `docker.io/library/alpine:3@${digestOf('m')}`
    const change = only(
      local.announce({ type: 'image-put', image: image(name, 'm'), blobs: [blob('m', [])] }),
    )
    assert.deepEqual(
      change.addedTags.map(({ tag }) => tag),
      ['_starling.digest'],
    )
    assert.equal(change.addedDigests.length, 1)
  })

  it('keeps an image until it is removed from both of its namespaces', () => {
    const local = new AnnouncedStore()
    local.announce(alpine)
    const twin = image('docker.io/library/alpine:3', 'index', 'default')
    assert.deepEqual(local.announce({ type: 'image-put', image: twin, blobs: [] }), [])
    const gone = { type: 'image-deleted', name: 'docker.io/library/alpine:3' } as const
    assert.deepEqual(local.announce({ ...gone, namespace: 'k8s.io' }), [])
    assert.equal(only(local.announce({ ...gone, namespace: 'default' })).removedDigests.length, 4)
  })

  it('ignores names that are not image references', () => {
    const local = new AnnouncedStore()
    const change = local.announce({
      type: 'image-put',
      image: image(`${digestOf('index')}`, 'index'),
      blobs: [blob('index', [])],
    })
    assert.deepEqual(change, [])
  })

  it('reports only the differences after a snapshot', () => {
    const local = new AnnouncedStore()
    local.announce(alpine)
    assert.ok(alpine.type === 'image-put')
    const same: StoreChange = { type: 'snapshot', images: [alpine.image], blobs: alpine.blobs }
    assert.deepEqual(local.announce(same), [])
    const change = only(
      local.announce({ type: 'snapshot', images: [alpine.image], blobs: alpine.blobs.slice(0, 3) }),
    )
    assert.deepEqual(change.removedDigests, [digestOf('layer')])
    assert.deepEqual(change.addedDigests, [])
  })
})

describe('source labels', () => {
  const labelled = blob('x', undefined, ['registry.example.com'])

  it('offer a blob before its image is stored, without adding the registry', () => {
    const local = new AnnouncedStore()
    const change = only(local.announce({ type: 'blob-put', blob: labelled }))
    assert.equal(change.registry, 'registry.example.com')
    assert.deepEqual(change.addedDigests, [labelled.digest])
    assert.equal(local.namedRegistries().size, 0)
  })

  it('are ignored while an image uses the same host with a port', () => {
    const local = new AnnouncedStore()
    local.announce({ type: 'blob-put', blob: labelled })
    const name = 'registry.example.com:5000/app:1'
    const changes = local.announce({ type: 'image-put', image: image(name, 'x'), blobs: [] })
    const added = changes.filter((change) => change.addedDigests.length > 0)
    assert.deepEqual(
      added.map((change) => change.registry),
      ['registry.example.com:5000'],
    )
    assert.ok(changes.some((change) => change.registry === 'registry.example.com'))
    assert.ok(!local.hasDigest('registry.example.com', labelled.digest))
    local.announce({ type: 'image-deleted', namespace: 'k8s.io', name })
    assert.ok(local.hasDigest('registry.example.com', labelled.digest))
    assert.ok(!local.hasDigest('registry.example.com:5000', labelled.digest))
  })

  it('identify the source host even if its name has no dot', () => {
    const local = new AnnouncedStore()
    const put: StoreChange = { type: 'image-put', image: image('myhost/app:1', 'own'), blobs: [blob('own')] }
    const { registry, addedTags } = only(local.announce(put))
    assert.deepEqual([registry, addedTags[0]?.repository], ['myhost', 'app'])
    assert.ok(!local.hasDigest(hub, digestOf('own')))
  })

  it('name Docker Hub by any of its hosts', () => {
    const local = new AnnouncedStore()
    local.announce({ type: 'blob-put', blob: blob('y', undefined, ['registry-1.docker.io']) })
    assert.ok(local.hasDigest(hub, digestOf('y')))
  })
})

describe('traversal limits', () => {
  it('offers a reference cycle only while an image references it', () => {
    const local = new AnnouncedStore()
    const blobs = [blob('a', ['b']), blob('b', ['a', 'b'])]
    local.announce({ type: 'image-put', image: image('docker.io/me/loop:1', 'a'), blobs })
    assert.equal(local.digestCount(hub), 2)
    local.announce({ type: 'blob-deleted', digest: digestOf('b') })
    local.announce({ type: 'blob-put', blob: blobs[1]! })
    assert.equal(local.digestCount(hub), 2)
    local.announce({ type: 'image-deleted', namespace: 'k8s.io', name: 'docker.io/me/loop:1' })
    assert.equal(local.digestCount(hub), 0)
  })

  it('follows references only to the maximum depth', () => {
    const local = new AnnouncedStore()
    const blobs = Array.from({ length: 50 }, (_, index) => blob(`n${index}`, [`n${index + 1}`]))
    local.announce({ type: 'image-put', image: image('docker.io/me/chain:1', 'n0'), blobs })
    assert.equal(local.digestCount(hub), maxDepth + 1)
  })
})
