import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { editDistance, suggest } from '../../../lib/base/config/suggest.ts'
import { fc } from '../../support/fast-check.ts'

describe('a suggestion', () => {
  for (const [word, meant] of [
    ['lsiten', 'listen'],
    ['stall_timeout', 'stallTimeout'],
    ['STALLTIMEOUT', 'stallTimeout'],
    ['worker', 'workers'],
    ['warning', 'warn'],
  ] as const) {
    it(`for ${word} is ${meant}`, () => {
      assert.equal(suggest(word, ['listen', 'workers', 'stallTimeout', 'warn']), meant)
    })
  }

  it('prefers a single typo to a shared prefix', () => {
    assert.equal(suggest('bootstarp', ['boot', 'bootstrap']), 'bootstrap')
  })

  it('is omitted without a close match', () => {
    assert.equal(suggest('colour', ['listen', 'workers']), undefined)
    assert.equal(suggest('x'.repeat(100_000), ['listen']), undefined)
  })
})

describe('the edit distance', () => {
  it('is symmetric, and 0 only for equal texts', async () => {
    const word = fc.string({ maxLength: 8 })
    await fc.assert(
      fc.property(word, word, (a, b) => {
        assert.equal(editDistance(a, b), editDistance(b, a))
        assert.equal(editDistance(a, b) === 0, a === b)
      }),
    )
  })
})
