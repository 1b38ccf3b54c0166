import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ImageView } from '../../../lib/base/core/ops-view.ts'
import { withStartupImages } from '../../../lib/node/status/startup-outlook.ts'

const digest = `sha256:${'1'.repeat(64)}`
const listed = (repository: string, tag: string): ImageView => ({
  reference: `a.test/${repository}:${tag}`,
  registry: 'a.test',
  repository,
  tag,
  digest,
  local: true,
  holders: ['a'],
  whole: ['a'],
  withoutRegistry: { pullable: true, reason: 'public', detail: '' },
})

it("promises no image that Starling's pod names by tag or by digest", async () => {
  const items = [listed('node', '26'), listed('init', '1'), listed('node', '24'), listed('app', '1')]
  const views = withStartupImages(
    { images: () => items, listImages: async () => ({ total: 4, items }) },
    () => ['a.test/node:26', `a.test/init@${digest}`],
  )
  const needed = { withoutRegistry: { pullable: false, neededAtStartup: true, reason: 'public' } }
  for (const images of [views.images(), (await views.listImages({})).items]) {
    assert.partialDeepStrictEqual(images.slice(0, 2), [needed, needed])
    assert.deepEqual(images.slice(2), items.slice(2))
  }
})
