import assert from 'node:assert/strict'
import { it } from 'node:test'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { listViews } from '../../../lib/node/status/list-views.ts'
import { imageViews, type ViewSources } from '../../../lib/node/status/node-view.ts'
import { catalogOf } from '../../bench/lists.ts'
import { fakeMember, fakeMembership } from '../../support/fake-cluster.ts'

it('the paginated image list matches the full list, and truncates long holder lists', async () => {
  const members = Array.from({ length: 50 }, (_, index) => fakeMember(`node-${index}`, { self: index === 0 }))
  const connector = { connections: () => [] } as unknown as ViewSources['connector']
  const sources = { membership: fakeMembership(members), catalog: catalogOf(members, 1500), connector }
  const { listImages } = listViews(() => sources, systemClock)
  const all = imageViews(sources)
  assert.ok(all.length > 1000)
  assert.deepEqual(await listImages({}), { total: all.length, items: all })
  const { items } = await listImages({ offset: 0 })
  assert.deepEqual(
    items.map(({ reference, holdersCount }) => [reference, holdersCount]),
    all.map(({ reference, holders }) => [reference, holders.length]),
  )
  assert.equal(Math.max(...items.map(({ holders }) => holders.length)), 20)
})
