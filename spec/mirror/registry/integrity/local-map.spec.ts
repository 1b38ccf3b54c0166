import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { crc32 } from 'node:zlib'
import { digestHex } from '../../../../lib/base/core/digest.ts'
import {
  blockSizeBytes,
  type ChecksumAlgorithm,
  decodeLocalMap,
  encodeLocalMap,
  type LocalMap,
  LocalMapBuilder,
  validPrefixLength,
} from '../../../../lib/mirror/registry/integrity/local-map.ts'
import { MapFolder } from '../../../../lib/mirror/registry/integrity/map-folder.ts'
import { tempFolder } from '../../../support/temp-folder.ts'
import { digestOf } from '../harness.ts'

const blob = createHash('shake256', { outputLength: 2_500_000 }).update('local').digest()
const digest = digestOf(blob)

function makeMap(sums?: ChecksumAlgorithm): LocalMap {
  const maker = new LocalMapBuilder(digest, '123', 'map', sums)
  for (let at = 0; at < blob.length; at += 70_001) maker.update(blob.subarray(at, at + 70_001))
  return maker.finish() as LocalMap
}

test('computes the same CRC-32 checksums as the first release', () => {
  const expected: number[] = []
  for (let at = 0; at < blob.length; at += blockSizeBytes) {
    expected.push(crc32(blob.subarray(at, at + blockSizeBytes)))
  }
  assert.deepEqual([...makeMap('crc32').blocks], expected)
})

for (const sums of ['gmac', 'crc32'] as const) {
  test(`a stored ${sums} map detects a flipped bit in exactly the affected block`, () =>
    findsFlippedBits(decodeLocalMap(encodeLocalMap(makeMap(sums)), digest)))
}

function findsFlippedBits(local: LocalMap): void {
  assert.equal(validPrefixLength(local, 0, blob), blob.length)
  for (const at of [0, blockSizeBytes - 1, blockSizeBytes, blob.length - 1]) {
    const bad = Buffer.from(blob)
    bad[at] = (bad[at] ?? 0) ^ 4
    assert.equal(validPrefixLength(local, 0, bad), at - (at % blockSizeBytes))
    for (let start = 0; start < blob.length; start += blockSizeBytes) {
      const block = bad.subarray(start, start + blockSizeBytes)
      const isWrong = start <= at && at < start + block.length
      assert.equal(validPrefixLength(local, start, block), isWrong ? 0 : block.length)
    }
  }
}

test('rejects a map file that was modified at any position', () => {
  const good = Buffer.from(encodeLocalMap(makeMap()))
  assert.deepEqual(decodeLocalMap(good, digest), makeMap())
  for (let at = 0; at < good.length; at += 37) {
    const bad = Buffer.from(good)
    bad[at] = (bad[at] ?? 0) ^ 1
    assert.throws(() => decodeLocalMap(bad, digest), { code: 'WIRE_MALFORMED' })
    assert.throws(() => decodeLocalMap(good.subarray(0, at), digest), { code: 'WIRE_MALFORMED' })
  }
})

test('persists maps, and prunes those of deleted blobs along with unknown files', async () => {
  await using dir = await tempFolder('maps')
  const folder = new MapFolder(join(dir.path, 'chunk-maps'))
  assert.equal(await folder.load(digest), undefined)
  await folder.save(makeMap())
  await folder.save(makeMap())
  assert.deepEqual(await folder.load(digest), makeMap())
  await writeFile(join(dir.path, 'chunk-maps', `${digestHex(digest)}.left-over`), 'x')
  assert.equal(await folder.prune(() => true), 1)
  assert.deepEqual(await readdir(join(dir.path, 'chunk-maps')), [digestHex(digest)])
  assert.equal(await folder.prune(() => false, Date.now() - 600_000), 0, 'its blob may still be arriving')
  assert.equal(await folder.prune(() => false), 1)
  assert.equal(await folder.load(digest), undefined)
})
