import assert from 'node:assert/strict'
import { test } from 'node:test'
import { someOf } from '../../../lib/base/core/some-of.ts'

test('truncates a long list and reports the number of omitted items', () => {
  assert.equal(someOf([]), '')
  assert.equal(someOf(['a', 'b'], 2), 'a, b')
  const thousand = Array.from({ length: 1000 }, (_, index) => `r${index}.test`)
  assert.equal(someOf(thousand, 2), 'r0.test, r1.test and 998 more')
})
