import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { maxImports } from '../../../../lib/base/archive/import-entries.ts'
import { parseDigest } from '../../../../lib/base/core/digest.ts'
import { parseSurvey } from '../../../../lib/images/import/cluster/survey.ts'
import {
  declareBuilds,
  type ImportTerms,
  placeBuilds,
  type SurveyedNode,
  withoutStaged,
} from '../../../../lib/images/import/desired/placement.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'

const digestOf = (digit: string) => parseDigest(`sha256:${digit.repeat(64)}`)
const build = { name: 'r.test/app:dev', digest: digestOf('1'), platforms: ['linux/amd64'], sizeBytes: 19 }
const arm = { platform: 'linux/arm64' }
const spare = (bytes: number) => ({ disk: { freeBytes: 2000 + bytes, sizeBytes: 10_000 } })
const tight = spare(50)
const bundle = Array.from({ length: 6 }, (_, index) => ({
  ...build,
  name: `r.test/app:${index}`,
  digest: fakeDigest(`image ${index}`),
}))

interface Stored {
  /** The size of a layer that all builds share. */
  readonly baseBytes?: number
  readonly withBase?: readonly string[]
  readonly tagged?: readonly string[]
}

/** The node `a` has received the archive, which its disk therefore contains. */
function place(
  described: Record<string, Partial<SurveyedNode>>,
  terms: ImportTerms = {},
  staged = [build],
  { baseBytes = 0, withBase = [], tagged = [] }: Stored = {},
) {
  const plain = { zone: '', platform: 'linux/amd64', disk: undefined, entries: [], pinned: [] }
  const nodes = Object.entries(described).map(([name, node]) => ({ ...plain, name, ...node }))
  const blob = { platforms: [], isOptional: false }
  const base = { ...blob, digest: fakeDigest('base'), sizeBytes: baseBytes, holders: ['a', ...withBase] }
  const builds = declareBuilds(staged, terms, [], 1000).map((one) => ({
    build: one,
    tagged,
    blobs: [base, { ...blob, digest: one.digest, sizeBytes: one.sizeBytes, holders: ['a'] }],
  }))
  const fresh = new Set([base, ...staged].map(({ digest }) => digest))
  const before = withoutStaged({ builds, nodes }, 'a', fresh)
  return placeBuilds(before.builds, before.nodes, { ...terms, staged: 'a' }).join(' ')
}

it("a peer's bundle refuses an archive, but not the repair of an import", () => {
  const tag = { name: build.name, distribution: 'k0s', paths: ['/images/a.tar'], imageIds: [] }
  const bundled = [tag, { ...tag, distribution: 'other' }, { ...tag, name: 1 }, null]
  const surveyed = parseSurvey({ platform: 'linux/amd64', bundled }) ?? assert.fail()
  assert.deepEqual(surveyed.bundled, [tag])
  assert.throws(() => place({ a: {}, b: surveyed }), { reason: 'name-conflict' })
  const repaired = declareBuilds([build], {}, [], 0).map((one) => ({ build: one, blobs: [], tagged: [] }))
  assert.deepEqual(placeBuilds(repaired, [{ name: 'b', zone: '', ...surveyed }], { staged: undefined }), [
    ['b'],
  ])
})

describe('the first copies of an import', () => {
  it('go to the receiving node and another zone', () => {
    assert.equal(place({ a: {}, b: {}, c: {}, d: { zone: 'far' } }), 'a,d')
  })

  it('go to another platform only if too few nodes can run the image, but need one that can', () => {
    assert.equal(place({ a: arm, b: {}, c: {} }), 'b,c')
    assert.equal(place({ a: arm, b: {} }), 'a,b')
    assert.equal(place({ a: arm, b: {} }, { copies: 'all' }), 'b')
    assert.throws(() => place({ a: arm, b: arm }), { reason: 'other-platform' })
  })

  it('avoid a disk that they would fill, and fail without a replacement', () => {
    assert.equal(place({ a: {}, b: { zone: 'far', ...tight }, c: {} }), 'a,c')
    assert.throws(() => place({ a: {}, b: tight }), { code: 'NOT_FOUND' })
    const two = [build, { ...build, name: 'r.test/app:2', digest: digestOf('2') }]
    assert.equal(place({ a: {}, b: { zone: 'far', ...spare(60) }, c: {} }, {}, two), 'a,b a,c')
  })

  it('of a bundle are spread by the space that is left', () => {
    const empty = spare(1000)
    const holders = place({ a: spare(1000 - 6 * 19), b: empty, c: empty, d: empty }, {}, bundle)
    assert.deepEqual([...holders.replace(/\W/g, '')].sort().join(''), 'aaabbbcccddd')
  })

  it('need space for unpacking, even on the receiving node, but only where the image runs', () => {
    assert.equal(place({ a: spare(50 - 19), b: {}, c: {} }), 'b,c')
    assert.equal(place({ a: {}, b: { ...arm, ...spare(20) } }), 'a,b')
  })

  it('need space for a shared layer once, and none if the node has it', () => {
    const all = Array(6).fill('a,b').join(' ')
    const ownBytes = 3 * 6 * 19
    assert.equal(place({ a: {}, b: spare(3000 + ownBytes) }, {}, bundle, { baseBytes: 1000 }), all)
    assert.throws(() => place({ a: {}, b: spare(2990 + ownBytes) }, {}, bundle, { baseBytes: 1000 }))
    assert.equal(place({ a: {}, b: spare(ownBytes) }, {}, bundle, { baseBytes: 1000, withBase: ['b'] }), all)
  })

  it('may exceed the disk limit on a node that must update the tag anyway', () => {
    const update = (b: Partial<SurveyedNode>) =>
      place({ a: {}, b }, { copies: 'all' }, [build], { tagged: ['b'] })
    assert.equal(update(spare(-200)), 'a,b')
    assert.throws(() => update(spare(-2000 + 30)), { code: 'NOT_FOUND' })
  })

  it('may outnumber the nodes only by default', () => {
    assert.equal(place({ a: {} }), 'a')
    assert.throws(() => place({ a: {} }, { copies: '2' }), { code: 'NOT_FOUND' })
  })

  it('follow the previous build', () => {
    const holder = {
      pinned: [digestOf('2')],
      entries: declareBuilds([{ ...build, digest: digestOf('2') }], {}, [], 0),
    }
    for (const previous of ['b', 'c'])
      assert.equal(place({ a: {}, b: {}, c: {}, [previous]: holder }), `a,${previous}`)
  })
})

describe('the entries of an import', () => {
  it('keep the earlier number of copies, and count as later even if the clock is behind', () => {
    const known = declareBuilds([build], { copies: 'all' }, [], 5000)
    assert.partialDeepStrictEqual(declareBuilds([build], {}, known, 1000), [
      { copies: 'all', revision: 5001 },
    ])
  })

  it('come from the last archive for each platform', () => {
    const builds = [
      build,
      { ...build, digest: digestOf('2'), platforms: [arm.platform] },
      { ...build, digest: digestOf('3') },
    ]
    assert.deepEqual(
      declareBuilds(builds, {}, [], 0).map(({ digest }) => digest),
      ['2', '3'].map(digestOf),
    )
  })

  it('replace a name at the limit, but add none', () => {
    const named = (index: number) => ({ ...build, name: `r.test/app:${index}` })
    const known = declareBuilds(
      Array.from({ length: maxImports }, (_, index) => named(index)),
      {},
      [],
      0,
    )
    assert.equal(declareBuilds([named(0)], {}, known, 0).length, 1)
    assert.throws(() => declareBuilds([build], {}, known, 0), { reason: 'too-many' })
  })
})

it('one copy goes to a long-lived node, although the nodes of an autoscaler have more space', () => {
  const added = { ...spare(7000), createdMs: 900 }
  const nodes = { a: added, b: added, c: { ...spare(1000), createdMs: 0 } }
  for (const holders of place(nodes, {}, bundle).split(' ')) assert.match(holders, /^[ab],c$/)
  assert.equal(place({ ...nodes, c: { ...tight, createdMs: 0 } }), 'a,b')
})
