import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import {
  compileReferencePattern,
  referencePatternProblem,
} from '../../../lib/base/config/reference-pattern.ts'
import { offerFilter } from '../../../lib/base/config/tag-policy.ts'
import { fc } from '../../support/fast-check.ts'

describe('excludeReferences patterns', () => {
  for (const pattern of [
    '.*/secret/.*',
    '.*secret.*:.*',
    '^([^/]+/)+secret/',
    '.*/secret/.*:[0-9a-f]{40}$',
    '.*/secret/.+:\\w{7,128}',
  ]) {
    it(`${pattern} excludes only matching images`, () => {
      const filter = offerFilter(
        parseConfig(`excludeReferences: ['${pattern}']`, 'c.yaml', { hostname: 'h' }),
      )
      const excludes = (repository: string) => filter.excludes('a.test', repository, 'c'.repeat(40))
      assert.deepEqual([excludes('team/secret/app'), excludes('team/app')], [true, false])
    })
  }

  for (const [pattern, reason] of [
    ['', /empty/],
    ['.*.*(', /not a valid/],
    ['(a)+(?<=x)', /look-around/],
    ['(a)+\\1', /back-references/],
    ['.*.*a{999999999}', /count .*large/],
    ['(ab){99}', /count .*large/],
    ['x'.repeat(257), /longer than 256/],
  ] as const) {
    it(`rejects "${pattern.slice(0, 20)}"`, () =>
      assert.match(referencePatternProblem(pattern) ?? '', reason))
  }

  it('finishes on input that takes a backtracking engine exponential time', () => {
    for (const pattern of ['(a+)+$', '(a|a)*b', `${'.*a'.repeat(40)}b`])
      assert.equal(compileReferencePattern(pattern).test(`${'a'.repeat(639)}!`), false)
  })

  it('matches exactly what a JavaScript regular expression matches', async () => {
    const piece = fc.constantFrom(
      ...String.raw`a b . [ab] [^a] [\]{] \x61 \w \. \( (a|b) (?:ab) * + ? {2} {0} {1,} {0,20} { } | ^ $ \b`.split(
        ' ',
      ),
    )
    const subject = fc.string({ unit: fc.constantFrom(...'aab.({]'), maxLength: 6 })
    let compared = 0
    const property = fc.property(fc.array(piece, { maxLength: 6 }), fc.array(subject), (pieces, subjects) => {
      const pattern = `^(z)*${pieces.join('')}`
      if (referencePatternProblem(pattern) !== undefined) return
      compared++
      const linear = compileReferencePattern(pattern)
      for (const text of subjects) assert.equal(linear.test(text), new RegExp(pattern).test(text))
    })
    await fc.assert(property, { numRuns: 3_000, seed: 1 })
    assert.ok(compared > 1_000)
  })
})
