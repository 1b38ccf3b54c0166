import assert from 'node:assert/strict'
import { test } from 'node:test'
import { applicableRange, isUnchanged } from '../../../../lib/mirror/registry/http/conditional.ts'
import { digestOf } from '../harness.ts'

const digest = digestOf(new Uint8Array())

const tags: readonly (readonly [string | undefined, boolean])[] = [
  [undefined, false],
  [`"${digest}"`, true],
  [`W/"${digest}"`, true],
  [`"a", "${digest}"`, true],
  ['*', true],
  [digest, false],
  ['"a"', false],
  ['', false],
]

for (const [header, unchanged] of tags) {
  test(`If-None-Match ${header} ${unchanged ? 'matches' : 'does not match'}`, () => {
    assert.equal(isUnchanged(header, digest), unchanged)
  })
}

test('ignores Range if If-Range does not match', () => {
  assert.equal(applicableRange('bytes=0-1', undefined, digest), 'bytes=0-1')
  assert.equal(applicableRange('bytes=0-1', `"${digest}"`, digest), 'bytes=0-1')
  assert.equal(applicableRange('bytes=0-1', '"other"', digest), undefined)
})
