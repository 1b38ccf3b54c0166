import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { StoreBlob } from '../../../../lib/base/core/content-store.ts'
import { AnnouncedStore, only as one } from './store-changes.ts'
import { digestOf } from './support.ts'

function blob(name: string, sources: readonly string[]): StoreBlob {
  return { digest: digestOf(name), sizeBytes: 10, sources, children: undefined }
}

test('offers a blob requested from a registry with a port before its image is stored', () => {
  const local = new AnnouncedStore()
  const [registry, other] = ['r.example:5000', 'r.example:6000']
  local.expect(registry, digestOf('layer'))
  assert.deepEqual(
    local.announce({ type: 'blob-put', blob: blob('layer', []) }),
    [],
    'no label says where it is from',
  )
  const labelled = blob('layer', ['r.example'])
  const change = one(local.announce({ type: 'blob-put', blob: labelled }))
  assert.deepEqual([change.registry, change.addedDigests], [registry, [digestOf('layer')]])
  assert.ok(!local.hasDigest('r.example', digestOf('layer')) && !local.hasDigest(other, digestOf('layer')))
  assert.equal(local.namedRegistries().size, 0)
  local.announce({
    type: 'image-put',
    image: { namespace: 'k8s.io', name: `${other}/me/tool:1`, target: digestOf('tool') },
    blobs: [blob('tool', [])],
  })
  assert.ok(local.hasDigest(registry, digestOf('layer')), 'another port changes nothing about it')
  assert.deepEqual(one(local.announce({ type: 'blob-deleted', digest: digestOf('layer') })).removedDigests, [
    digestOf('layer'),
  ])
  local.expect('elsewhere.example:5000', digestOf('another'))
  local.announce({ type: 'blob-put', blob: blob('another', ['r.example']) })
  assert.ok(!local.hasDigest('elsewhere.example:5000', digestOf('another')), 'the label names another host')
})
