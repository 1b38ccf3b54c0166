import assert from 'node:assert/strict'
import { it } from 'node:test'
import { problem } from '../../../lib/base/core/problems.ts'

it('a problem lists several errors on one line', () => {
  assert.equal(problem('CONFIG_REJECTED', 'a:1:1: x\na:2:1: y').message, 'a:1:1: x; a:2:1: y')
})
