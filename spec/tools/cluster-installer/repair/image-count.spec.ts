import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ImageView } from '../../../../lib/base/core/ops-view.ts'
import { outageReadiness } from '../../../../lib/base/core/outage-readiness.ts'
import { parseReference } from '../../../../lib/base/core/reference.ts'
import { countImages } from '../../../../lib/tools/cluster-installer/repair/plan/image-count.ts'
import type { IncompleteImage } from '../../../../lib/tools/cluster-installer/repair/plan/queue.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'

function surveyed(name: string, seed: string): IncompleteImage {
  const reference = parseReference(`r.test/${name}`)
  const build = `r.test/${reference.repository}@${fakeDigest(seed)}`
  return { reference, users: [], state: 'incomplete', build, layers: [] }
}

function row(name: string, seed: string, outlook: Partial<ImageView['withoutRegistry']> = {}): ImageView {
  const reference = `r.test/${name}`
  const { registry, repository, tag = '' } = parseReference(reference)
  const withoutRegistry = { pullable: false, reason: 'incomplete', detail: '', ...outlook } as const
  const holders = { local: true, holders: [], holdersCount: 0, whole: [] }
  return {
    reference,
    registry,
    repository,
    tag,
    digest: fakeDigest(seed),
    inUse: true,
    withoutRegistry,
    ...holders,
  }
}

const cases: Record<string, readonly [IncompleteImage[], ImageView[], names: number, otherBuilds: number]> = {
  'an image that a new node needs at startup': [
    [surveyed('node:1', 'a'), surveyed('app:1', 'b')],
    [row('node:1', 'a', { neededAtStartup: true }), row('app:1', 'b')],
    1,
    1,
  ],
  'two builds of one tag': [
    [surveyed('app:1', 'a'), surveyed('app:1', 'b')],
    [row('app:1', 'a'), row('app:1', 'b')],
    1,
    0,
  ],
  'two tags of one build': [[surveyed('app:1', 'a')], [row('app:1', 'a'), row('app:2', 'a')], 2, 0],
  'an earlier build of a complete tag': [
    [surveyed('app:1', 'a')],
    [row('app:1', 'a'), row('app:1', 'b', { pullable: true, reason: 'public' })],
    0,
    1,
  ],
}

for (const [title, [builds, listed, ...expected]] of Object.entries(cases))
  it(`a repair counts ${title} as the status does`, () => {
    const { names, otherBuilds } = countImages(builds, listed)
    assert.deepEqual([names.length, otherBuilds.length], expected)
    assert.deepEqual(
      names,
      outageReadiness(listed).notReady.map(({ reference }) => reference),
    )
  })

it('a repair counts the images that a node has not listed or examined yet', () => {
  const { inUse: _, withoutRegistry: __, ...unexamined } = row('one:1', 'a')
  const { names } = countImages([surveyed('one:1', 'a'), surveyed('two:1', 'b')], [unexamined])
  assert.deepEqual(names, ['r.test/one:1', 'r.test/two:1'])
})
