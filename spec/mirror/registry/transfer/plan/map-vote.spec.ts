import assert from 'node:assert/strict'
import { test } from 'node:test'
import { voteOnMaps } from '../../../../../lib/mirror/registry/transfer/plan/map-vote.ts'
import { fc } from '../../../../support/fast-check.ts'

const claims = (text: string) => [...text].map((key, peer) => ({ peer, key }))

const table = [
  ['', 'too-few'],
  ['a', 'too-few'],
  ['aa', 'agreed'],
  ['ab', 'tied'],
  ['aab', 'agreed'],
  ['abc', 'tied'],
  ['aabb', 'tied'],
  ['abaac', 'agreed'],
] as const

for (const [text, type] of table) {
  test(`the votes "${text}" result in ${type}`, () => assert.equal(voteOnMaps(claims(text)).type, type))
}

test('names the dissenting holders regardless of response order', () => {
  const vote = voteOnMaps(claims('bab'))
  assert.deepEqual(vote, { type: 'agreed', key: 'b', voters: [0, 2], against: [1] })
})

test('accepts a map only if it has more votes than any other', async () => {
  await fc.assert(
    fc.property(fc.array(fc.constantFrom('a', 'b', 'c'), { maxLength: 9 }), (keys) => {
      const vote = voteOnMaps(keys.map((key, peer) => ({ peer, key })))
      if (vote.type !== 'agreed') return
      const count = (key: string) => keys.filter((other) => other === key).length
      for (const key of ['a', 'b', 'c']) {
        assert.ok(key === vote.key || count(key) < count(vote.key))
      }
      assert.equal(vote.voters.length + vote.against.length, keys.length)
    }),
  )
})
