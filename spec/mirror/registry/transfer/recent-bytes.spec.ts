import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import {
  createRecentBytesMemory,
  passedBodies,
  RecentBytes,
} from '../../../../lib/mirror/registry/transfer/recent-bytes.ts'
import { fc } from '../../../support/fast-check.ts'
import { digestOf } from '../harness.ts'

const ringBytes = 1000
const digest = digestOf(Buffer.from('a'))
const other = digestOf(Buffer.from('b'))

function readAll(passing: RecentBytes, offset: number, length = ringBytes): Buffer {
  const target = Buffer.alloc(length)
  return target.subarray(0, passing.finder(digest)()?.read(target, offset) ?? 0)
}

test('retains exactly the most recent bytes for any chunking', async () => {
  const chunks = fc.array(fc.uint8Array({ minLength: 1, maxLength: 2500 }), { maxLength: 12 })
  await fc.assert(
    fc.property(chunks, fc.nat(5000), fc.nat(5000), (parts, start, offset) => {
      const passing = new RecentBytes(createRecentBytesMemory(2, ringBytes), 0)
      const writer = passing.open(digest, start, 100_000)
      const all = Buffer.concat([Buffer.alloc(start), ...parts])
      for (const part of parts) writer?.write(part)
      const view = passing.finder(digest)()
      assert.ok(view)
      assert.equal(view.end, all.length)
      assert.equal(view.floor, Math.max(start, all.length - ringBytes))
      const got = readAll(passing, offset)
      const isKept = offset >= view.floor && offset < view.end
      assert.deepEqual(got, isKept ? all.subarray(offset) : Buffer.alloc(0))
    }),
  )
})

test('another thread can read a body until its writer discards it', () => {
  const memory = createRecentBytesMemory(2, ringBytes)
  const [writing, reading] = [new RecentBytes(memory, 0), new RecentBytes(memory, 1)]
  const bytes = randomBytes(500)
  const writer = writing.open(digest, 0, 700)
  writer?.write(bytes)
  assert.deepEqual(readAll(reading, 0), bytes)
  assert.equal(reading.finder(digest)()?.sizeBytes, 700)
  assert.equal(reading.finder(other)(), undefined)
  assert.equal(reading.open(digest, 0, 700), undefined, 'it passes already')
  const view = reading.finder(digest)()
  writer?.close(false)
  assert.equal(reading.finder(digest)(), undefined)
  assert.equal(view?.read(Buffer.alloc(10), 0), 0)
})

test('keeps a complete body until its ring is reused, and then invalidates its view', () => {
  const passing = new RecentBytes(createRecentBytesMemory(1, ringBytes), 0)
  const writer = passing.open(digest, 0, 100)
  writer?.write(randomBytes(100))
  assert.equal(passing.open(other, 0, 100), undefined, 'the only ring is in use')
  writer?.close(true)
  const view = passing.finder(digest)()
  assert.equal(view?.open, false)
  assert.equal(view?.read(Buffer.alloc(100), 0), 100)
  passing.open(other, 0, 100)?.write(randomBytes(100))
  assert.equal(passing.finder(digest)(), undefined)
  assert.equal(view?.read(Buffer.alloc(100), 0), 0)
})

test('frees only the rings of a crashed thread when its replacement starts', () => {
  const memory = createRecentBytesMemory(2, ringBytes)
  new RecentBytes(memory, 0).open(digest, 0, 100)
  const kept = new RecentBytes(memory, 1).open(other, 0, 100)
  assert.ok(kept)
  const successor = new RecentBytes(memory, 0)
  assert.equal(successor.finder(digest)(), undefined)
  assert.equal(successor.finder(other)()?.open, true)
})

test('counts finished bodies, and returns no count while one is in transit', () => {
  const memory = createRecentBytesMemory(2, ringBytes)
  const passing = new RecentBytes(memory, 0)
  assert.equal(passedBodies(memory), 0)
  const writer = passing.open(digest, 0, 700)
  assert.equal(passedBodies(memory), undefined)
  writer?.close(true)
  assert.equal(passedBodies(memory), 1)
  passing.open(other, 0, 700)?.close(false)
  assert.equal(passedBodies(memory), 2)
})
