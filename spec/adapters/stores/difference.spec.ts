import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { differenceOf } from '../../../lib/adapters/stores/difference.ts'
import type { StoreBlob, StoreImage } from '../../../lib/base/core/content-store.ts'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { StoreView } from '../../../lib/base/core/store-view.ts'
import { fc } from '../../support/fast-check.ts'

const digests = Array.from({ length: 8 }, (_, index) => `sha256:${String(index).repeat(64)}` as Digest)
const plain = { noNullPrototype: true } as const
const states = fc.record({
  images: fc.uniqueArray(
    fc.record(
      {
        namespace: fc.constant('oci-layout'),
        name: fc.constantFrom('r.test/a:1', 'r.test/b:1', 'r.test/c:1'),
        target: fc.constantFrom(...digests),
      },
      plain,
    ),
    { selector: (image) => image.name },
  ),
  blobs: fc.uniqueArray(
    fc.record(
      {
        digest: fc.constantFrom(...digests),
        sizeBytes: fc.integer({ min: 1, max: 3 }),
        sources: fc.constant([]),
        children: fc.option(fc.subarray(digests), { nil: undefined }),
      },
      plain,
    ),
    { selector: (blob) => blob.digest },
  ),
})

function viewOf(state: { images: readonly StoreImage[]; blobs: readonly StoreBlob[] }): StoreView {
  const view = new StoreView()
  view.apply({ type: 'snapshot', ...state })
  return view
}

describe('differenceOf', () => {
  it('transforms any state into any other, and is empty for equal states', async () => {
    await fc.assert(
      fc.property(states, states, (told, found) => {
        const view = viewOf(told)
        for (const change of differenceOf(view, found.images, found.blobs)) view.apply(change)
        const expected = viewOf(found)
        const sorted = (map: ReadonlyMap<string, unknown>): unknown[] =>
          [...map].sort(([a], [b]) => (a < b ? -1 : 1))
        assert.deepEqual(sorted(view.images), sorted(expected.images))
        assert.deepEqual(sorted(view.blobs), sorted(expected.blobs))
        assert.deepEqual(differenceOf(view, found.images, found.blobs), [])
      }),
    )
  })
})
