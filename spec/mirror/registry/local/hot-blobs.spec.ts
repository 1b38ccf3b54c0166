import assert from 'node:assert/strict'
import { test } from 'node:test'
import { HotBlobs } from '../../../../lib/mirror/registry/local/hot-blobs.ts'
import { digestOf } from '../harness.ts'

const blobOf = (text: string) => ({ bytes: Buffer.from(text), stamp: '1', checked: true })

test('caches a copy of a blob only after its second request', () => {
  const hot = new HotBlobs()
  const blob = blobOf('configuration')
  const digest = digestOf(blob.bytes)
  hot.put(digest, blob)
  assert.equal(hot.get(digest), undefined)
  hot.put(digest, blob)
  blob.bytes.fill(0)
  assert.equal(Buffer.from(hot.get(digest)?.bytes ?? []).toString(), 'configuration')
})

test('limits the cache size and keeps the newest blobs', () => {
  const hot = new HotBlobs()
  const blobs = Array.from({ length: 32 }, (_, index) => blobOf(String(index).repeat(100_000)))
  for (const blob of blobs) for (let turn = 0; turn < 2; turn++) hot.put(digestOf(blob.bytes), blob)
  const kept = blobs.filter(({ bytes }) => hot.get(digestOf(bytes)) !== undefined)
  assert.ok(kept.length > 0 && kept.reduce((sum, { bytes }) => sum + bytes.length, 0) <= 2 * 2 ** 20)
  assert.ok(kept.includes(blobs.at(-1) as (typeof blobs)[0]))
})
