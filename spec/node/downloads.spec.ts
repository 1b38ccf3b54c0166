import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import { test } from 'node:test'
import type { BlobReader, GrowingState } from '../../lib/base/core/content-store.ts'
import type { Digest } from '../../lib/base/core/digest.ts'
import { Downloads } from '../../lib/mirror/flights/downloads.ts'

const bytes = randomBytes(2_500_000)
const digest = `sha256:${createHash('sha256').update(bytes).digest('hex')}` as Digest
const key = { registry: 'registry.test', digest }

/** A store with one download whose state the test controls. It can be opened until its state is `gone`. */
function storeOf(body: Uint8Array) {
  const download = {
    state: 'open' as GrowingState,
    reachedBytes: body.length,
    opened: 0,
    closed: 0,
    readable: Promise.resolve(),
  }
  const reader: BlobReader = {
    open: async () => undefined,
    openGrowing: async () => {
      if (download.state === 'gone') return undefined
      download.opened++
      return {
        look: async () => ({
          state: download.state,
          reachedBytes: download.reachedBytes,
          sizeBytes: bytes.length,
        }),
        read: async (target, offset) => {
          await download.readable
          const part = body.subarray(offset, offset + target.length)
          target.set(part)
          return part.length
        },
        close: async () => {
          download.closed++
        },
      }
    },
    close: async () => {},
  }
  const status = { state: 'connected' as const, problem: undefined as string | undefined }
  const downloads = new Downloads({ reader: () => reader, status: () => status })
  return { download, downloads, status }
}

test('an unfinished download counts as gone while containerd is unavailable', async () => {
  const { download, downloads, status } = storeOf(bytes)
  download.reachedBytes = 1000
  assert.equal((await downloads.look(key))?.state, 'open')
  status.problem = 'nothing listens on the socket'
  assert.equal(await downloads.look(key), undefined)
  assert.equal(download.closed, download.opened)
  status.problem = undefined
  assert.equal((await downloads.look(key))?.state, 'open')
})

test('a committed download stays usable while containerd is unavailable', async () => {
  const { download, downloads, status } = storeOf(bytes)
  download.state = 'done'
  status.problem = 'nothing listens on the socket'
  assert.equal((await downloads.look(key))?.state, 'done')
})

test('a download that vanishes after its last byte counts as cancelled if its digest matches', async () => {
  const { download, downloads } = storeOf(bytes)
  assert.equal((await downloads.look(key))?.state, 'open')
  download.state = 'gone'
  assert.deepEqual(await Promise.all([downloads.look(key), downloads.look(key)]), [undefined, undefined])
  assert.deepEqual([download.opened, download.closed], [1, 1])
})

test('a vanished download with a digest mismatch is corrupt, and hashing does not block glance', async () => {
  const spoiled = Buffer.from(bytes)
  spoiled[2_000_000] = (spoiled[2_000_000] ?? 0) ^ 1
  const { download, downloads } = storeOf(spoiled)
  await downloads.look(key)
  download.state = 'gone'
  const { promise, resolve } = Promise.withResolvers<void>()
  download.readable = promise
  const looks = [downloads.look(key), downloads.look(key)]
  await new Promise(setImmediate)
  assert.equal(await downloads.peek(key), undefined)
  resolve()
  for (const look of looks) assert.equal((await look)?.state ?? 'gone', 'wrong')
  assert.equal(await downloads.look(key), undefined)
  assert.equal(download.closed, 1)
})

test('a download that vanishes before its last byte is not hashed', async () => {
  const { download, downloads } = storeOf(randomBytes(bytes.length))
  await downloads.look(key)
  download.reachedBytes--
  download.state = 'gone'
  assert.equal(await downloads.look(key), undefined)
})

test('no file stays open if a lookup is in progress during close, or begins after it', async () => {
  const { download, downloads } = storeOf(bytes)
  const [during] = await Promise.all([downloads.look(key), downloads.close()])
  const after = await downloads.look(key)
  assert.equal(download.closed, download.opened)
  assert.deepEqual([during, after], [undefined, undefined])
})
