import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { BlobReader } from '../../../lib/base/core/content-store.ts'
import { CopyCheck } from '../../../lib/images/keep/copy-check.ts'
import type { LocalImages } from '../../../lib/images/keep/plan/local-images.ts'
import { fakeDigest, recordingLog } from '../../support/fake-cluster.ts'

const [unreadable, deleted, damaged] = [
  fakeDigest('unreadable'),
  fakeDigest('deleted'),
  fakeDigest('damaged'),
]

it('logs an unreadable blob, reports it if that persists, and discards only a damaged one', async () => {
  let nowMs = 0
  const log = recordingLog()
  const discarded: string[] = []
  const reader = {
    async open(digest: string) {
      if (digest === unreadable) throw new Error('EIO')
      return digest === damaged ? { sizeBytes: 1, read: async () => 1, close() {} } : undefined
    },
    close() {},
  }
  const check = new CopyCheck({
    local: { copiesWith: () => [{}], isOwn: () => false } as unknown as LocalImages,
    reader: () => reader as unknown as BlobReader,
    discard: async (digest) => void discarded.push(digest),
    clock: { monotonicMs: () => nowMs, wallMs: () => nowMs },
    log,
  })
  async function codesAfter(...digests: (typeof damaged)[]) {
    check.suspect(digests)
    await check.run()
    nowMs += 60_000
    return check.problems().map(({ code }) => code)
  }
  assert.deepEqual(await codesAfter(unreadable), [])
  assert.partialDeepStrictEqual(log.lines, [{ level: 'warn', fields: { error: 'EIO' } }])
  assert.deepEqual(await codesAfter(unreadable, damaged), ['COPYING_FAILED'])
  assert.deepEqual(await codesAfter(deleted), [])
  assert.deepEqual(discarded, [damaged])
})
