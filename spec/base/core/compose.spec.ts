// The type check verifies each `@ts-expect-error`.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { complete, merge } from '../../../lib/base/core/compose.ts'

interface Options {
  readonly name: string
  readonly limit?: number
  readonly changed?: (count: number) => void
}

const create = (options: Options) => options
const changed = () => {}

it('merges parts with distinct keys, and a duplicate key is a type error', () => {
  assert.deepEqual(merge({ a: 1 }, { b: 2 }, { c: 3 }) satisfies Record<'a' | 'b' | 'c', number>, {
    a: 1,
    b: 2,
    c: 3,
  })
  // @ts-expect-error
  merge({ a: 1 }, { b: 2 }, { a: 3 })
  const optional: { a?: number } = {}
  // @ts-expect-error
  merge({ a: 1 }, optional)
})

it('keys that are patterns must not overlap', () => {
  const keep: Record<`keep-${string}`, number> = { 'keep-list': 1 }
  const spread: Record<`spread-${string}`, number> = { 'spread-list': 2 }
  const unknown: Record<string, number> = {}
  assert.deepEqual(merge(keep, spread), { 'keep-list': 1, 'spread-list': 2 })
  // @ts-expect-error
  merge(keep, { 'keep-forget': 3 })
  // @ts-expect-error
  merge(unknown, keep)
})

it('an undefined option is absent, so that it does not replace a default', () => {
  assert.deepEqual(create(complete({ name: 'a', limit: undefined, changed })), { name: 'a', changed })
  assert.deepEqual(create(complete({ name: 'a' }, { limit: 0, changed: undefined })), { name: 'a', limit: 0 })
})

it('an omitted, repeated, misspelled or mistyped option is a type error', () => {
  // @ts-expect-error
  create(complete({ name: 'a', limit: 1 }))
  // @ts-expect-error
  create(complete({ name: 'a' }, { limit: 1 }))
  // @ts-expect-error
  create(complete({ name: 'a', changed }, { limit: 1, changed }))
  // @ts-expect-error
  create(complete({ name: 'a' }, { limit: 1, changed, chnaged: changed }))
  // @ts-expect-error
  create(complete({ name: 1 }, { limit: 1, changed }))
  // @ts-expect-error
  create(complete({ name: undefined, limit: 1, changed }))
})
