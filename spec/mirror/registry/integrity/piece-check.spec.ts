import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import {
  type ChunkMap,
  ChunkMapBuilder,
  chunkMapKey,
  decodeChunkMap,
  encodeChunkMap,
  pieceSizeBytes,
} from '../../../../lib/base/core/chunk-map.ts'
import { edgesOf, PieceCheck } from '../../../../lib/mirror/registry/integrity/piece-check.ts'
import { fc } from '../../../support/fast-check.ts'
import { digestOf } from '../harness.ts'

const sizeBytes = 3 * pieceSizeBytes + 4321
const blob = createHash('shake256', { outputLength: sizeBytes }).update('blob').digest()
const digest = digestOf(blob)

function mapOf(bytes: Uint8Array, chunkSize = 100_000): ChunkMap | undefined {
  const maker = new ChunkMapBuilder(digest)
  for (let at = 0; at < bytes.length; at += chunkSize) maker.update(bytes.subarray(at, at + chunkSize))
  return maker.finish()
}

const map = mapOf(blob) as ChunkMap

function checkOf(start: number, end: number): PieceCheck {
  const body = { sizeBytes, start, end }
  const { before, after } = edgesOf(body)
  const edges = {
    before: blob.subarray(before.start, before.end),
    after: blob.subarray(after.start, after.end),
  }
  return new PieceCheck(body, map, edges)
}

test('a map is independent of chunk boundaries and survives encoding', async () => {
  await fc.assert(
    fc.property(fc.integer({ min: 50_000, max: 3_000_000 }), (chunkSize) => {
      const made = mapOf(blob, chunkSize) as ChunkMap
      const decoded = decodeChunkMap(encodeChunkMap(made), digest)
      assert.equal(chunkMapKey(decoded), chunkMapKey(map))
    }),
    { numRuns: 5 },
  )
})

test('produces no map for data that does not match the digest', () => {
  const other = Buffer.from(blob)
  other[77] = (other[77] ?? 0) ^ 1
  assert.equal(mapOf(other), undefined)
})

test('rejects arbitrary bytes as a chunk map', async () => {
  const good = Buffer.from(encodeChunkMap(map))
  await fc.assert(
    fc.property(fc.nat(good.length - 1), fc.integer({ min: 1, max: 255 }), (at, change) => {
      const bad = Buffer.from(good)
      bad[at] = (bad[at] ?? 0) ^ change
      try {
        assert.notEqual(chunkMapKey(decodeChunkMap(bad, digest)), chunkMapKey(map))
      } catch (error) {
        assert.equal((error as { code?: string }).code, 'WIRE_MALFORMED')
      }
      assert.throws(() => decodeChunkMap(good.subarray(0, at), digest), { code: 'WIRE_MALFORMED' })
    }),
    { numRuns: 60 },
  )
  assert.throws(() => decodeChunkMap(good, digestOf(Buffer.from('another'))), { code: 'WIRE_MALFORMED' })
})

/**
 * Feeds data in chunks of any size, with some bytes flipped. After a mismatch, it resumes with correct data.
 */
const scenario = fc.record({
  range: fc.tuple(fc.nat(sizeBytes - 1), fc.nat(sizeBytes - 1)),
  whole: fc.boolean(),
  chunks: fc.array(fc.integer({ min: 200, max: 1_500_000 }), { minLength: 1, maxLength: 8 }),
  flips: fc.array(fc.nat(sizeBytes - 1), { maxLength: 4 }),
})

test('releases each correct byte exactly once for any corruption and chunking', async () => {
  await fc.assert(
    fc.property(scenario, ({ range, whole, chunks, flips }) => {
      const [start, end] = whole ? [0, sizeBytes - 1] : [Math.min(...range), Math.max(...range)]
      const check = checkOf(start, end)
      const pending = new Set(flips.filter((at) => at >= start && at <= end))
      const hits = pending.size
      let outAt = start
      let bad = 0
      for (let at = start, turn = 0; at <= end; turn++) {
        const chunk = Buffer.from(
          blob.subarray(at, Math.min(end + 1, at + (chunks[turn % chunks.length] ?? 1))),
        )
        for (const flip of pending) {
          if (flip < at || flip >= at + chunk.length) continue
          chunk[flip - at] = (chunk[flip - at] ?? 0) ^ 0x10
          pending.delete(flip)
        }
        at += chunk.length
        const { free, wrong } = check.pass(chunk)
        for (const part of free) {
          assert.ok(part.equals(blob.subarray(outAt, outAt + part.length)))
          outAt += part.length
        }
        if (wrong !== undefined) {
          bad++
          assert.equal(wrong.from, outAt, 'it goes on where the client has got to')
          at = outAt
        }
      }
      assert.deepEqual(check.finish(), { free: [] })
      assert.equal(outAt, end + 1)
      assert.ok(hits === 0 ? bad === 0 : bad >= 1)
    }),
    { numRuns: 40 },
  )
})

test('reports a truncated body as corrupt from its incomplete piece', () => {
  const check = checkOf(0, sizeBytes - 1)
  check.pass(blob.subarray(0, 2 * pieceSizeBytes + 5))
  assert.equal(check.finish().wrong?.from, 2 * pieceSizeBytes)
})
