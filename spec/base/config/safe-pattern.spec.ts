import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { patternProblem } from '../../../lib/base/config/safe-pattern.ts'
import { threadCpuMs } from '../../support/cpu-time.ts'
import { fc } from '../../support/fast-check.ts'

describe('a reference pattern', () => {
  for (const good of [
    ':latest$',
    '^docker\\.io/library/',
    ':.*-dev$',
    '^registry\\.example\\.com(?::5000)?/(?:team-a|team-b)/.*:nightly',
    '^.*/test-.*:',
    ':(?:latest|edge)$',
    '[a-z]{3}[0-9]:',
  ]) {
    it(`${good} may be used`, () => assert.equal(patternProblem(good), undefined))
  }

  for (const [bad, why] of [
    ['', /empty/],
    ['(', /not a valid/],
    ['a**', /not a valid/],
    ['(a+)+$', /group .*repeated/],
    ['(a|a)*', /group .*repeated/],
    ['(ab){2}', /group .*repeated/],
    ['(?=x)', /look-around/],
    ['(?<!x)y', /look-around/],
    ['(a)\\1', /back-references/],
    ['a*b*c*', /too many repetitions/],
    ['.*a.*b', /too many repetitions/],
    ['(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)', /too many/],
    ['a?'.repeat(30), /too many/],
    ['x'.repeat(257), /longer than 256/],
  ] as const) {
    it(`${bad.slice(0, 30)} is refused`, () => assert.match(patternProblem(bad) ?? '', why))
  }

  it('matches the longest references quickly if it is accepted', async () => {
    const piece = fc.constantFrom(
      'a',
      'b',
      '.',
      '[ab]',
      '.*',
      'a*',
      '.+',
      'a?',
      '(a|b)',
      '(?:a|a.)?',
      '|',
      '^',
      '$',
      'a{1,9}',
    )
    const subjects = ['a'.repeat(640), `${'a'.repeat(639)}c`, 'ab'.repeat(320)]
    await fc.assert(
      fc.property(fc.array(piece, { minLength: 1, maxLength: 12 }), (pieces) => {
        const pattern = pieces.join('')
        if (patternProblem(pattern) !== undefined) return
        const regex = new RegExp(pattern)
        const started = threadCpuMs()
        for (const subject of subjects) regex.test(subject)
        assert(threadCpuMs() - started < 1000, pattern)
      }),
      { numRuns: 500 },
    )
  })
})
