import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { imageLabels, pinnedLabels } from '../../../lib/base/core/image-labels.ts'
import { planRelease, planRemoval, stagedTag } from '../../../lib/images/import/name-plan.ts'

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
    const changes = { remove: [tag], former: [], isPinnedByOthers: false, restore: undefined }
    assert.deepEqual(beside(), { ...changes, unpin: [], disown: [] })
    assert.deepEqual(beside({}), { ...changes, unpin: [byDigest, id], disown: [byDigest, id] })
  })

  it('by digest deletes every tag of the repository, and none of another', () => {
    const all = [...stored, named('r.test/app:1'), named('r.test/other:dev')]
    assert.deepEqual(planRemoval(byDigest, all).remove, [tag, byDigest, 'r.test/app:1'])
  })

  it("finds a copy that was pulled by digest, but another node's digest deletes no other image", () => {
    assert.deepEqual(planRemoval(tag, aliases, { digests: [digest] }).remove, [byDigest, id, spreadPin])
    for (const other of ['r.test/app:1', 'r.test/other:1'])
      assert.deepEqual(planRemoval(other, stored, { digests: [digest] }).remove, [])
  })
})

describe('removing an import', () => {
  const record = { name: tag, copies: '2', importedMs: 1, platforms: [], holders: [], missed: [] }
  const pin = named(`${tag}@${digest}`, {
    ...pinnedLabels('plugin'),
    [imageLabels.importRecord]: JSON.stringify(record),
  })
  const imported = { [imageLabels.importedFrom]: 'plugin' }
  const foreign = { [imageLabels.pinned]: 'pinned' }
  const names = [tag, byDigest, id]
  const copy = (pinned?: string, labels: Record<string, string> = foreign) => [
    ...names.map((name) => named(name, { ...imported, ...(name === pinned && labels) })),
    pin,
  ]

  it('leaves an image of which another tool has pinned any name, but not the pin or labels of the import', () => {
    for (const labels of [foreign, { 'io.cattle.k3s.pinned': 'pinned' }])
      for (const name of names) {
        const { remove, unpin, disown, isPinnedByOthers } = planRemoval(tag, copy(name, labels))
        assert.deepEqual([remove, unpin, disown, isPinnedByOthers], [[pin.name], [], names, true])
      }
  })

  it("leaves the image on which Starling's pod runs", () => {
    const podPin = named('starling-pod@starling', { ...foreign, [imageLabels.podPin]: 'pod/starling' })
    const { remove, unpin, disown } = planRemoval(tag, [...copy(), podPin])
    assert.deepEqual([remove, unpin, disown], [[pin.name], [], [...names, podPin.name]])
  })

  it('returns a pinned tag to the pinned build that the import replaced', () => {
    const original = named(digestOf('d'), { ...foreign, [imageLabels.formerName]: tag }, digestOf('2'))
    const { remove, restore, disown } = planRemoval(tag, [...copy(tag), original])
    assert.deepEqual(
      [remove, restore, disown],
      [[pin.name, byDigest, id], original.target, [tag, original.name]],
    )
  })

  it('deletes the staged name of an interrupted command, but not that of a newer build', () => {
    const staged = (run: string, target: typeof digest) =>
      named(`r.test/app:${stagedTag(tag, run)}@${target}`, { ...imported, ...foreign }, target)
    const [old, running] = [staged('old', digest), staged('new', digestOf('2'))]
    assert.deepEqual(planRemoval(tag, [...copy(), old, running]).remove, [
      tag,
      pin.name,
      old.name,
      byDigest,
      id,
    ])
  })

  it('can keep the image', () => {
    const { remove, disown } = planRemoval(tag, copy(), { keepsImage: true })
    assert.deepEqual([remove, disown], [[pin.name], names])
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
