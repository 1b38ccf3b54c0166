import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { encodeDelta } from '../../../../lib/cluster/catalog/replica/delta.ts'
import { makeNode } from './catalog-node.ts'
import { digestOf, registry, TestOrigin } from './support.ts'

describe('the running catalog', () => {
  it('reports complete holders for images whose manifest is stored locally', async () => {
    // No timer fires, so this node never announces its own content.
    const node = makeNode({ timers: { after: () => undefined, turn: async () => undefined } })
    await node.catalog.start()
    const [manifest, layer] = [digestOf('manifest'), digestOf('layer')]
    const whole = new TestOrigin()
    const part = new TestOrigin()
    for (const [origin, add] of [
      [whole, [manifest, layer]],
      [part, [manifest]],
    ] as const) {
      node.catalog.setOriginState(origin.peerId, 'live')
      node.receive(encodeDelta(origin.step({ add: [...add] })))
    }
    assert.equal(node.catalog.completeHolders(registry, manifest), undefined)
    const blob = { sizeBytes: 1, sources: [] }
    await node.catalog.applyStoreChange({
      type: 'image-put',
      image: { namespace: 'k8s.io', name: `${registry}/app:1`, target: manifest },
      blobs: [
        { ...blob, digest: manifest, children: [layer] },
        { ...blob, digest: layer, children: undefined },
      ],
    })
    assert.deepEqual(node.catalog.completeHolders(registry, manifest), [whole.peerId])
    assert.deepEqual([...node.catalog.soleDigests(whole.peerId)], [{ registry, digest: layer }])
    await node.catalog.stop()
  })
})
