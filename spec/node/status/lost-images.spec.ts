import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ImagesQuery } from '../../../lib/base/core/ops-view.ts'
import type { MemberState } from '../../../lib/base/core/peer.ts'
import type { DatedRollCall } from '../../../lib/mirror/activity/roll-call.ts'
import { findLostNames } from '../../../lib/node/find-lost-names.ts'
import { lostViews, withLostImages } from '../../../lib/node/status/lost-images.ts'
import { digestOf } from '../../cluster/catalog/replica/support.ts'
import { fakeMember } from '../../support/fake-cluster.ts'
import { fakeNodeView } from '../ops/fake-node-view.ts'

const nowMs = Date.UTC(2027, 0, 1)
const clock = { wallMs: () => nowMs, monotonicMs: () => 0 }
const tags = ['2', '1'].map((tag) => ({
  registry: 'r.test',
  repository: 'app',
  tag,
  digest: digestOf(tag),
  holders: [],
}))

/** Each of the nodes has held both tags. */
function lostWith(names: readonly string[], state: MemberState, minutes = 0, rollCall?: DatedRollCall) {
  const members = names.map((name) => ({ ...fakeMember(name), state, sinceMs: nowMs - minutes * 60_000 }))
  return findLostNames({ members, catalog: { lostTags: () => tags }, rollCall, clock }).then((own) =>
    lostViews(own, [], members),
  )
}

it('an image stays listed while its last holder counts as down, and for ten minutes after a removal', async () => {
  const expecting = (...names: string[]) => ({
    source: '',
    expected: 2,
    unnamed: 0,
    atMs: nowMs,
    missing: names.map((name) => ({ name, forMs: 0 })),
  })
  for (const [state, minutes, rollCall, count] of [
    ['suspect', 0, undefined, 0],
    ['stalled', 0, undefined, 2],
    ['dead', 600, undefined, 2],
    ['dead', 800, undefined, 0],
    ['dead', 800, expecting('a'), 2],
    ['dead', 11, expecting(), 0],
    ['left', 9, undefined, 2],
    ['left', 11, undefined, 0],
    ['left', 11, expecting('a'), 2],
  ] as const)
    assert.equal(
      (await lostWith(['a'], state, minutes, rollCall)).length,
      count,
      `${state} for ${minutes} minutes`,
    )
})

it('a lost image appears once, with all of its last holders', async () => {
  const common = {
    lastHolders: ['a', 'b'],
    holdersCount: 0,
    withoutRegistry: { pullable: false, reason: 'no-holder' },
  }
  assert.partialDeepStrictEqual(await lostWith(['b', 'a'], 'dead'), [
    { tag: '1', ...common },
    { tag: '2', ...common },
  ])
})

it("a node that has started later lists its peers' lost images once, until a holder returns", () => {
  const reported = [...tags, ...tags].map((tag) => ({ ...tag, lastHolders: ['a'] }))
  const namesWith = (state: MemberState) =>
    lostViews([], reported, [{ ...fakeMember('a'), state }]).map(({ reference }) => reference)
  assert.deepEqual([namesWith('left'), namesWith('alive')], [['r.test/app:1', 'r.test/app:2'], []])
})

it('lost images precede the others on request, in pages of any size', async () => {
  const { listImages, images } = fakeNodeView()
  const list = withLostImages(listImages, () => lostWith(['a'], 'dead'))
  const names = async (query: ImagesQuery) => (await list(query)).items.map(({ reference }) => reference)
  const live = images().map(({ reference }) => reference)
  const all = ['r.test/app:1', 'r.test/app:2', ...live]
  assert.deepEqual([await names({}), await names({ lost: true })], [live, all])
  for (const limit of [1, 2, 3])
    for (let offset = 0; offset <= all.length; offset++)
      assert.deepEqual(await names({ lost: true, limit, offset }), all.slice(offset, offset + limit))
  assert.equal((await list({ lost: true, limit: 1 })).total, all.length)
  assert.deepEqual(await names({ lost: true, search: 'APP:2', limit: 1 }), ['r.test/app:2'])
})
