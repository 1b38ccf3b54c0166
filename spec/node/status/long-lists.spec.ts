import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ImageView } from '../../../lib/base/core/ops-view.ts'
import type { HeldImage } from '../../../lib/mirror/access/verdict.ts'
import { catalogSizeLine } from '../../../lib/node/status/catalog-size.ts'
import { outageCounter } from '../../../lib/node/status/outage-count.ts'
import { maxTracked, withOutageOutlook } from '../../../lib/node/status/outage-outlook.ts'
import { digestOf, registry } from '../../cluster/catalog/replica/support.ts'
import { configWith } from '../../support/fixtures.ts'

const kept = { by: ['node-1'], lastUsedAt: null }
const imageOf = (tag: string, use: Partial<ImageView>) =>
  ({ reference: tag, registry, repository: 'app', tag, digest: digestOf(tag), ...use }) as ImageView

/** Lists one page of private images, whose holders take `queryMs` to respond. */
function listing(items: readonly ImageView[], total: number, queryMs = 0) {
  const queried: string[] = []
  const clock = { nowMs: 0, monotonicMs: () => clock.nowMs }
  const images = {
    accessOf: ({ reference }: HeldImage) => ({
      isOpen: false,
      reason: queried.includes(reference) ? 'private' : 'unverified',
    }),
    async refresh({ reference }: HeldImage) {
      queried.push(reference)
      clock.nowMs += queryMs
    },
    responseAbout: () => 'refused',
  }
  const config = configWith({ private: 'credentials' })
  const { access } = config
  const network = {
    imageAccess: { images, settings: () => access, unverified: () => [] },
    catalog: { findTag: () => ({ state: 'agreed' }) },
    tags: { predictBuild: images.accessOf },
  }
  const { listImages } = withOutageOutlook(
    { images: () => items, listImages: async () => ({ items, total }) },
    {
      clock,
      mirror: { network: () => network },
      settings: { current: () => ({ access, config }) },
    } as never,
  )
  const reasons = async (query = {}) =>
    (await listImages(query)).items.map((one) => one.withoutRegistry?.reason)
  return { queried, reasons }
}

it('only a list that exceeds the stored verdicts leaves the outlook of earlier builds open', async () => {
  const items = [
    imageOf('earlier', { kept }),
    imageOf('running', { kept, running: true }),
    imageOf('new', {}),
  ]
  assert.deepEqual(await listing(items, maxTracked).reasons(), ['private', 'private', 'private'])
  const long = listing(items, maxTracked + 1)
  assert.deepEqual(await long.reasons(), [undefined, 'private', 'private'])
  assert.deepEqual(long.queried, ['running', 'new'])
})

it('the later pages of a long list show only the known outlooks', async () => {
  const items = [imageOf('running', { kept, running: true })]
  assert.deepEqual(await listing(items, maxTracked).reasons({ offset: 1 }), ['private'])
  const { reasons } = listing(items, maxTracked + 1)
  assert.deepEqual(await Array.fromAsync([{ offset: 1 }, {}, { offset: 1 }], reasons), [
    [undefined],
    ['private'],
    ['private'],
  ])
})

it('a listing examines the remaining images before it renews expired evidence', async () => {
  const { queried, reasons } = listing([imageOf('a', {}), imageOf('b', {})], 2, 100_000)
  await reasons()
  await reasons()
  assert.deepEqual(queried, ['a', 'b'])
})

it('holders are not queried again about a private image, because the catalog would carry its grant', async () => {
  const { queried, reasons } = listing([imageOf('a', {})], 1, 100_000)
  await reasons()
  assert.deepEqual([await reasons(), queried.length], [['private'], 1])
})

it('concurrent viewers share a count of the images, and only that of a long list is cached', async () => {
  let [total, nowMs, listings] = [maxTracked, 0, 0]
  const count = outageCounter({
    async listImages() {
      listings += 1
      return { total, items: [] }
    },
    unlisted: async () => ({ images: [], unreportedNodes: 0 }),
    startupImages: () => [],
    clock: { monotonicMs: () => nowMs, wallMs: () => nowMs },
  })
  const view = () => Promise.all([count(), count()]).then(() => listings)
  assert.deepEqual([await view(), await view()], [1, 2])
  total = 20_000
  assert.deepEqual([await view(), await view()], [3, 3])
  nowMs += 60_000
  assert.equal(await view(), 4)
})

it('a catalog is reported before it reaches the size that the memory limit supports', () => {
  const warns = (tags: number, digests: number, limitMib = 512) =>
    catalogSizeLine(Array(2).fill({ tags: tags / 2, digests: digests / 2 }), limitMib * 2 ** 20) !== undefined
  assert.deepEqual([warns(20_000, 140_000), warns(45_000, 0), warns(0, 315_000)], [false, true, true])
  assert.equal(warns(100_000, 700_000, 1536), false)
})
