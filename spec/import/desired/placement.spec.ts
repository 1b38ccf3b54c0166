import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseDigest } from '../../../lib/core/digest.ts'
import { maxImports } from '../../../lib/import/desired/entries.ts'
import {
  declareBuilds,
  type ImportTerms,
  placeBuilds,
  type SurveyedNode,
} from '../../../lib/import/desired/placement.ts'

const digestOf = (digit: string) => parseDigest(`sha256:${digit.repeat(64)}`)
const build = { name: 'r.test/app:dev', digest: digestOf('1'), platforms: ['linux/amd64'], sizeBytes: 19 }
const arm = { platform: 'linux/arm64' }
const tight = { disk: { freeBytes: 24, sizeBytes: 100 } }

/** The node `a` has received the archive. */
function place(nodes: Record<string, Partial<SurveyedNode>>, terms: ImportTerms = {}, builds = [build]) {
  const plain = { zone: '', platform: 'linux/amd64', disk: undefined, entries: [], pinned: [] }
  const surveyed = Object.entries(nodes).map(([name, node]) => ({ ...plain, name, ...node }))
  return placeBuilds(declareBuilds(builds, terms, [], 1000), surveyed, { ...terms, staged: 'a' }).join(' ')
}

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
    assert.equal(place({ a: {}, b: { zone: 'far', ...tight }, c: {} }, { maxDisk: 99 }, two), 'a,b a,c')
  })

  it('may outnumber the nodes only by default', () => {
    assert.equal(place({ a: {} }), 'a')
    assert.throws(() => place({ a: {} }, { copies: '2' }), { code: 'NOT_FOUND' })
  })

  it('follow the previous build', () => {
    for (const previous of ['b', 'c'])
      assert.equal(place({ a: {}, b: {}, c: {}, [previous]: { pinned: [digestOf('2')] } }), `a,${previous}`)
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
