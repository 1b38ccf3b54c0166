import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { test } from 'node:test'
import type { BlobHandle } from '../../../../lib/base/core/content-store.ts'
import type { CredentialSet } from '../../../../lib/base/core/credentials.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { maxHashedFirstSizeBytes } from '../../../../lib/mirror/registry/integrity/local-integrity.ts'
import { eventually } from '../../../support/eventually.ts'
import { tempFolder } from '../../../support/temp-folder.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import {
  blobPath,
  digestOf,
  fetchFrom,
  manifestBytes,
  manifestPath,
  SpecControl,
  startPlane,
} from '../harness.ts'

const blob = createHash('shake256', { outputLength: 7 * 2 ** 20 })
  .update('first read')
  .digest()
const digest = digestOf(blob)
const flippedAt = 3_000_000
const flipped = Buffer.from(blob)
flipped.writeUInt8(flipped.readUInt8(flippedAt) ^ 1, flippedAt)
const node = (await makeTestCluster({ nodes: [{ name: 'holder' }] })).get('holder') as CredentialSet
const fromPeer = { 'starling-hop': '1' }

class RecordingControl extends SpecControl {
  readonly damagedBlobs = new Set<Digest>()

  override damaged(one: Digest): void {
    this.damagedBlobs.add(one)
  }
}

/** Stores `bytes` under the digest of `blob`. `alter` changes what the store reports about the file. */
async function startHolder(bytes: Buffer, alter = (handle: BlobHandle) => handle) {
  const cleanup = new AsyncDisposableStack()
  const mapsPath = cleanup.use(await tempFolder('first-read')).path
  const control = new RecordingControl()
  const { plane, endpoint, metrics } = cleanup.use(await startPlane(node, { control, mapsPath }))
  control.local.blobs.set(digest, bytes)
  const reader = control.local.reader()
  plane.setReader({
    ...reader,
    async open(asked) {
      const handle = await reader.open(asked)
      return handle && asked === digest ? alter(handle) : handle
    },
  })
  return {
    control,
    served: (check: string) => metrics.counts.get(`starling_integrity_served_total ${check}`),
    get: (headers = {}, path = blobPath(digest)) => fetchFrom(endpoint, node, path, { headers }),
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}

/** Delays the first read, which is the one for hashing. */
function slowDisk(ready: Promise<void>) {
  let reads = 0
  return (handle: BlobHandle): BlobHandle => ({
    ...handle,
    async read(target, offset) {
      if (reads++ === 0) await ready
      return handle.read(target, offset)
    },
  })
}

const huge = (handle: BlobHandle): BlobHandle => ({ ...handle, sizeBytes: maxHashedFirstSizeBytes + 1 })

for (const [damage, bytes] of Object.entries({
  'a flipped bit': flipped,
  truncation: blob.subarray(0, 5_000_000),
  'truncation to zero bytes': Buffer.alloc(0),
  'appended data': Buffer.concat([blob, Buffer.from('x')]),
})) {
  test(`${damage} is detected before the first byte, for peers and for the local client`, async () => {
    for (const headers of [fromPeer, {}]) {
      await using holder = await startHolder(bytes)
      assert.equal((await holder.get(headers)).status, 404)
      assert.ok(holder.control.damagedBlobs.has(digest))
    }
  })
}

test('a bit that flips after the first read ends the body before the damaged block', async () => {
  const bytes = Buffer.from(blob)
  await using holder = await startHolder(bytes)
  assert.ok((await holder.get()).body.equals(blob))
  flipped.copy(bytes)
  const { end, body } = await holder.get()
  assert.equal(end, 'early')
  assert.ok(body.length <= flippedAt && body.equals(blob.subarray(0, body.length)))
})

test('responds 429 to a peer while hashing continues in the background', async () => {
  const disk = Promise.withResolvers<void>()
  await using holder = await startHolder(blob, slowDisk(disk.promise))
  const { status, headers } = await holder.get(fromPeer)
  assert.deepEqual([status, headers['retry-after']], [429, '1'])
  disk.resolve()
  assert.ok((await holder.get()).body.equals(blob))
  await eventually(() => holder.control.local.openHandles === 0, { what: 'the file is closed' })
})

test('if hashing takes too long the blob is streamed, and a damaged one is never completed', async () => {
  const disk = Promise.withResolvers<void>()
  await using holder = await startHolder(flipped, slowDisk(disk.promise))
  assert.equal((await holder.get()).end, 'early')
  assert.equal(holder.served('held-tail'), 1)
  assert.ok(holder.control.damagedBlobs.has(digest))
  disk.resolve()
})

test('a range of a huge blob is served unverified, and the blob is hashed afterwards', async () => {
  await using holder = await startHolder(flipped, huge)
  assert.equal((await holder.get({ range: 'bytes=0-99' })).status, 206)
  assert.equal(holder.served('unchecked'), 1)
  await eventually(() => holder.control.damagedBlobs.has(digest), { what: 'the damage is detected' })
})

test('a huge blob is hashed first if it was modified after its commit', async () => {
  await using holder = await startHolder(flipped, (handle) => ({ ...huge(handle), isModified: true }))
  assert.equal((await holder.get()).status, 404)
})

test('a huge blob is hashed first if its size differs from its descriptor', async () => {
  await using holder = await startHolder(flipped, huge)
  const manifest = holder.control.local.put(manifestBytes(digest, [], 2 * maxHashedFirstSizeBytes))
  assert.equal((await holder.get({}, manifestPath(manifest))).status, 200)
  assert.equal((await holder.get()).status, 404)
})
