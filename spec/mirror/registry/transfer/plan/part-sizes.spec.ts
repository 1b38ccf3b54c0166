import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type BodySpan, wholeBody } from '../../../../../lib/base/core/byte-range.ts'
import {
  firstPart,
  type PartSizing,
  partEnd,
  stripeEnd,
} from '../../../../../lib/mirror/registry/transfer/plan/part-sizes.ts'

const MiB = 2 ** 20

/** Sizes of all parts of a body from `start` on, in MiB. */
function partsOf(sizing: PartSizing, body: BodySpan): number[] {
  const sizes: number[] = []
  for (let from = body.start; from <= body.end;) {
    const end = partEnd(from, body, sizing)
    sizes.push((end - from + 1) / MiB)
    from = end + 1
  }
  return sizes
}

test('splits a resumed body like a complete one', () => {
  const sizing = { wanted: { kind: 'span', start: 10, end: undefined }, thresholdBytes: 8 * MiB } as const
  assert.deepEqual(firstPart(sizing), { kind: 'span', start: 10, end: 10 + 8 * MiB - 1 })
  const body = { sizeBytes: 20 * MiB + 10, start: 10, end: 20 * MiB + 9 }
  assert.deepEqual(partsOf(sizing, body), [4, 4, 8, 4])
})

test('uses one request for a single holder, and growing parts for several', () => {
  const body = { sizeBytes: 100 * MiB, start: 0, end: 100 * MiB - 1 }
  const alone = { wanted: wholeBody, thresholdBytes: undefined }
  assert.equal(firstPart(alone), wholeBody)
  assert.deepEqual(partsOf(alone, body), [100])
  const several = { wanted: wholeBody, thresholdBytes: 8 * MiB }
  assert.deepEqual(firstPart(several), { kind: 'span', start: 0, end: 8 * MiB - 1 })
  assert.deepEqual(partsOf(several, body), [4, 4, 8, 16, 32, 36])
})

test('ends a stripe at a 4 MiB boundary or at the end of the body', () => {
  const body = { sizeBytes: 9 * MiB, start: 0, end: 9 * MiB - 1 }
  assert.deepEqual(
    [0, 4 * MiB - 1, 4 * MiB, 8 * MiB].map((from) => stripeEnd(from, body) + 1),
    [4, 4, 8, 9].map((size) => size * MiB),
  )
})
