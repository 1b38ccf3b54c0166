import assert from 'node:assert/strict'
import { describe, it, test } from 'node:test'
import { contentRange, parseRange, parseRangeHeader, rangeLength } from '../../../lib/base/core/byte-range.ts'
import { fc } from '../../support/fast-check.ts'

describe('range header (RFC 9110 §14)', () => {
  const rows: readonly [string | undefined, number, ReturnType<typeof parseRangeHeader>][] = [
    [undefined, 10, 'whole'],
    ['bytes=0-', 10, { start: 0, end: 9 }],
    ['bytes=3-5', 10, { start: 3, end: 5 }],
    ['bytes=3-99', 10, { start: 3, end: 9 }],
    ['bytes=9-9', 10, { start: 9, end: 9 }],
    ['bytes=-3', 10, { start: 7, end: 9 }],
    ['bytes=-99', 10, { start: 0, end: 9 }],
    ['Bytes=1-2', 10, { start: 1, end: 2 }],
    ['bytes=10-', 10, 'unsatisfiable'],
    ['bytes=10-11', 10, 'unsatisfiable'],
    ['bytes=-0', 10, 'unsatisfiable'],
    ['bytes=0-', 0, 'unsatisfiable'],
    ['bytes=-1', 0, 'unsatisfiable'],
    ['bytes=5-3', 10, 'whole'],
    ['bytes=1-2,4-5', 10, 'whole'],
    ['lines=1-2', 10, 'whole'],
    ['bytes=-', 10, 'whole'],
    ['bytes=a-b', 10, 'whole'],
    ['', 10, 'whole'],
    [`bytes=${'9'.repeat(40)}-`, 10, 'whole'],
  ]
  for (const [header, size, expected] of rows) {
    it(`reads ${JSON.stringify(header)} of ${size} bytes`, () => {
      assert.deepEqual(parseRangeHeader(header, size), expected)
    })
  }

  it('returns only ranges within the body, for any header', async () => {
    await fc.assert(
      fc.property(fc.nat(), fc.option(fc.nat()), fc.option(fc.nat()), (size, first, last) => {
        const range = parseRangeHeader(`bytes=${first ?? ''}-${last ?? ''}`, size)
        if (typeof range === 'string') return
        assert.ok(range.start >= 0 && range.start <= range.end && range.end < size)
        assert.ok(rangeLength(range) >= 1)
      }),
    )
  })

  it('formats Content-Range', () => {
    assert.equal(contentRange({ start: 1, end: 2 }, 3), 'bytes 1-2/3')
    assert.equal(contentRange(undefined, 3), 'bytes */3')
  })
})

const part = fc.oneof(fc.constant(''), fc.nat(50).map(String))
const header = fc.oneof(
  fc.tuple(part, part).map(([first, last]) => `bytes=${first}-${last}`),
  fc.constantFrom('bytes=0-1,3-4', 'items=0-1', 'bytes=-', 'bytes=x-1', 'bytes= 1-2'),
)

test('a Range header parses consistently with and without a known size', async () => {
  await fc.assert(
    fc.property(header, fc.integer({ min: 1, max: 60 }), (text, size) => {
      const known = parseRangeHeader(text, size)
      const wanted = parseRange(text)
      if (wanted === 'unsatisfiable') assert.equal(known, 'unsatisfiable')
      else if (wanted.kind === 'suffix') {
        assert.deepEqual(known, { start: Math.max(0, size - wanted.length), end: size - 1 })
      } else if (known === 'whole') assert.deepEqual(wanted, { kind: 'span', start: 0, end: undefined })
      else if (known === 'unsatisfiable') assert.ok(wanted.start >= size)
      else {
        assert.equal(wanted.start, known.start)
        assert.equal(Math.min(wanted.end ?? size - 1, size - 1), known.end)
      }
    }),
  )
})
