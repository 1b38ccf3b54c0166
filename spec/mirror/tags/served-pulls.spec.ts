import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { StoreChange } from '../../../lib/base/core/content-store.ts'
import { PullRecords } from '../../../lib/mirror/tags/pull-records.ts'
import { ServedPulls } from '../../../lib/mirror/tags/served-pulls.ts'
import { fakeCatalog } from '../../support/fake-cluster.ts'
import { keptCopy } from '../../support/fixtures.ts'
import { a as build, b as layer, name } from './tag-cluster.ts'

const image = { namespace: 'k8s.io', name: 'registry.test/web:main', target: build }
const blobs = [{ digest: build, sizeBytes: 1, children: [layer], sources: [] }]
const pulled: StoreChange = { type: 'image-put', image, blobs }
const kept: StoreChange = { ...pulled, image: { ...image, namespace: 'kept', kept: keptCopy() } }

it('counts a pull once its image is stored, and no failed attempt', async () => {
  let count = 0
  const pulls = new ServedPulls({
    records: new PullRecords(),
    catalog: { ...fakeCatalog({ registries: [name.registry] }), hasLocal: () => true },
    images: { withdrawalOf: () => undefined },
    health: { resolved: async () => () => count++ },
  })
  const resolve = () => pulls.resolved(name, build, 'record')
  const store = () => pulls.storeChanged(pulled)
  const remove = () => pulls.storeChanged({ type: 'image-deleted', ...image })
  for (const [steps, expected] of [
    [[resolve, resolve, () => pulls.storeChanged(kept)], 0],
    [[resolve, store, store], 1],
    [[resolve], 2],
    [[remove, resolve, () => pulls.declined(name), store], 2],
  ] as const) {
    for (const step of steps) step()
    await new Promise(setImmediate)
    assert.equal(count, expected)
  }
})

for (const withdrawal of [undefined, 'refused'] as const)
  it(`a namespace's pull of ${withdrawal ? 'a refused public image is no' : 'a private image is a'} sign of an outage`, () => {
    const reported: object[] = []
    const pulls = new ServedPulls({
      records: new PullRecords(),
      catalog: { ...fakeCatalog({ registries: [name.registry] }), hasLocal: () => true },
      images: { withdrawalOf: () => withdrawal },
      health: { resolved: async (_, pull) => void reported.push(pull) },
    })
    pulls.resolved(name, build, 'record')
    assert.deepEqual(reported, [{ isPrivate: withdrawal === undefined, isFallback: true }])
  })
