import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { decodeDelta, encodeDelta } from '../../../../lib/cluster/catalog/replica/delta.ts'
import type { TagPair } from '../../../../lib/cluster/catalog/replica/elements.ts'
import { tagKey } from '../../../../lib/cluster/catalog/replica/elements.ts'
import { grantTags, reservedTags } from '../../../../lib/cluster/catalog/replica/listed-names.ts'
import { TagIndex } from '../../../../lib/cluster/catalog/replica/tag-index.ts'
import { fc } from '../../../support/fast-check.ts'
import { makeNode } from './catalog-node.ts'
import { digestOf, TestOrigin, tagPair } from './support.ts'

it('a search compares the complete prefix of a digest', () => {
  const index = new TagIndex(1)
  const digests = ['00', '01', '10'].map((end) => `sha256:${end.padStart(64, 'f')}` as Digest)
  for (const pair of digests.map((digest) => tagPair('app', '1', digest)))
    index.internPair(pair, tagKey(pair))
  const find = (prefix = '') => index.withPrefix('app', '1', prefix).map((id) => index.digest(id))
  assert.deepEqual(find(digests[0]), [digests[0]])
  assert.deepEqual(find(digests[0]?.slice(0, -1)).sort(), digests.slice(0, 2))
})

it('finds exactly the present pairs after any additions and removals', async () => {
  const pairs = Array.from({ length: 90 }, (_, at) => tagPair(`app-${at % 2}`, `${at % 5}`, digestOf(at % 9)))
  await fc.assert(
    fc.property(fc.array(fc.constantFrom(...pairs), { maxLength: 200, size: 'max' }), (toggled) => {
      const [index, present] = [new TagIndex(1), new Set<object>()]
      for (const pair of toggled) {
        const id = index.internPair(pair, tagKey(pair))
        if (present.delete(pair)) index.freeUnreferenced(id)
        else present.add(pair)
      }
      for (const pair of pairs) {
        const { repository, tag, digest } = pair
        const ids = index.withPrefix(repository, tag, digest)
        assert.deepEqual(
          ids.map((id) => index.pair(id)),
          present.has(pair) ? [pair] : [],
        )
        assert.deepEqual(
          index.named(repository, tag).filter((id) => index.digest(id) === digest),
          ids,
        )
      }
    }),
  )
})

it('a decoded checkpoint does not keep its message in memory', () => {
  const delta = decodeDelta(Buffer.from(encodeDelta(new TestOrigin().step({ add: [digestOf(1)] }))))
  assert.ok(typeof delta === 'object')
  for (const bytes of [delta.checkpoint.setHash, delta.checkpoint.signature])
    assert.equal(bytes.buffer.byteLength, bytes.length)
})

it('the names that only an absent peer held outlast its inventory, until a live node has them', async (t) => {
  const { catalog, receive } = makeNode()
  await catalog.start()
  t.after(() => catalog.stop())
  function join(...tag: TagPair[]) {
    const origin = new TestOrigin()
    catalog.setOriginState(origin.peerId, 'live')
    receive(encodeDelta(origin.step({ tag, add: [...new Set(tag.map(({ digest }) => digest))].sort() })))
    return origin.peerId
  }
  const pair = (repository: string, tag: string, build = '') =>
    tagPair(repository, tag, digestOf(repository + build))
  const { digest, latest } = reservedTags
  join(pair('shared', '1'), pair('moved', '1', 'new'), pair('renamed', '1'), pair('either', 'latest'))
  const peerId = join(
    ...[pair('shared', '1'), pair('renamed', digest), pair('either', latest), pair('own', grantTags.served)],
    ...[
      pair('moved', '1'),
      pair('own', '1'),
      pair('own', digest),
      pair('pinned', digest),
      pair('newest', latest),
    ],
  )
  const lost = () =>
    catalog
      .lostTags(peerId)
      .map(({ repository, tag }) => `${repository}:${tag}`)
      .sort()
  for (const state of ['down', 'removed'] as const) {
    catalog.setOriginState(peerId, state)
    assert.deepEqual(lost(), ['moved:1', 'newest:latest', 'own:1', 'pinned:'], state)
  }
  join(pair('own', '1'), pair('pinned', '2'))
  assert.deepEqual(lost(), ['moved:1', 'newest:latest'])
  catalog.setOriginState(peerId, 'live')
  assert.deepEqual(lost(), [])
})

it('a peer that fails, returns or is removed changes only its own repositories and their counts', async (t) => {
  const { catalog, receive } = makeNode({ clock: { monotonicMs: () => 0, wallMs: () => 0 } })
  await catalog.start()
  t.after(() => catalog.stop())
  function join(...repositories: string[]) {
    const origin = new TestOrigin()
    const tag = repositories.map((repository) => tagPair(repository, '1', digestOf(origin.peerId)))
    catalog.setOriginState(origin.peerId, 'live')
    receive(encodeDelta(origin.step({ tag })))
    return origin.peerId
  }
  const counts = () => catalog.summaries().flatMap(({ tags, disputedTags }) => [tags, disputedTags])
  join('other', 'shared')
  assert.deepEqual(counts(), [2, 0])
  const peerId = join('own', 'shared')
  assert.deepEqual(counts(), [3, 1])
  const changes: unknown[] = []
  catalog.onChanged((_, repositories) => changes.push(repositories))
  for (const state of ['down', 'live', 'removed'] as const) {
    catalog.setOriginState(peerId, state)
    assert.deepEqual(changes.splice(0), [new Set(['own', 'shared'])])
    assert.deepEqual(counts(), state === 'live' ? [3, 1] : [2, 0])
  }
})
