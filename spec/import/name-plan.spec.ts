import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { imageLabels, pinnedLabels } from '../../lib/core/image-labels.ts'
import { planRelease, planRemoval } from '../../lib/import/name-plan.ts'

const digestOf = (digit: string) => `sha256:${digit.repeat(64)}`
const [digest, id] = [digestOf('1'), digestOf('c')]
const [tag, byDigest, spreadPin] = ['r.test/app:dev', `r.test/app@${digest}`, 'starling-pin@1']
const named = (name: string, labels = pinnedLabels('a.tar'), target = digest) => ({
  name,
  target,
  entries: [],
  labels,
})
const aliases = [named(byDigest), named(id), named(spreadPin, { [imageLabels.pinnedUntil]: '2030' })]
const stored = [named(tag), ...aliases]

describe('removing an image', () => {
  it('deletes its aliases', () => {
    assert.deepEqual(planRemoval(tag, stored).remove, [tag, byDigest, id, spreadPin])
  })

  it("leaves the aliases to another tag, with that tag's pin", () => {
    const beside = (labels?: Record<string, string>) =>
      planRemoval(tag, [...stored, named('r.test/app:1', labels)])
    assert.deepEqual(beside(), { remove: [tag], unpin: [], former: [] })
    assert.deepEqual(beside({}), { remove: [tag], unpin: [byDigest, id], former: [] })
  })

  it('by digest deletes every tag of the repository, and none of another', () => {
    const all = [...stored, named('r.test/app:1'), named('r.test/other:dev')]
    assert.deepEqual(planRemoval(byDigest, all).remove, [tag, byDigest, 'r.test/app:1'])
  })

  it("finds a copy that was pulled by digest, but another node's digest deletes no other image", () => {
    assert.deepEqual(planRemoval(tag, aliases, [digest]).remove, [byDigest, id, spreadPin])
    for (const other of ['r.test/app:1', 'r.test/other:1'])
      assert.deepEqual(planRemoval(other, stored, [digest]).remove, [])
  })
})

describe('replacing a tag', () => {
  const after = [named(tag, undefined, digestOf('2')), ...aliases]

  it('ends every pin of the old build', () => {
    assert.deepEqual(planRelease(tag, stored, after), {
      remove: [spreadPin],
      unpin: [byDigest, id],
      former: [byDigest, id],
    })
  })

  it('keeps a build pinned that still has an imported tag', () => {
    for (const now of [stored, [...after, named('r.test/app:1')]])
      assert.deepEqual(planRelease(tag, stored, now), { remove: [], unpin: [], former: [] })
  })
})
