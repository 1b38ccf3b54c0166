import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { it } from 'node:test'
import { hasRootIn } from '../../../lib/adapters/stores/containerd/snapshot-disk.ts'
import { bytesLeftAfter, type DiskUsage, exceededDisk } from '../../../lib/base/core/disk-space.ts'
import { limitStreams, watchingDisks } from '../../../lib/images/copies/disk-guard.ts'

const mib = 2 ** 20
const used = (percent: number, more: Partial<DiskUsage> = {}): DiskUsage => ({
  freeBytes: (100 - percent) * 10 * mib,
  sizeBytes: 1000 * mib,
  ...more,
})
const split = (percent: number) => used(10, { snapshots: used(percent) })
const inodes = (freeInodeShare: number) => used(10, { freeInodeShare })

for (const [title, before, now, limit, expected] of [
  ['growth below the limit', used(10), used(79), 80, undefined],
  ['blobs that pass the limit', used(79.99), used(80.01), 80, /image disk/],
  ['snapshots that pass the limit', split(74), split(81), 80, /snapshots/],
  ['snapshots on a disk that had the same figures', used(10), split(81), 80, /snapshots/],
  ['metadata on a disk above the limit', used(90), used(90.05), 80, undefined],
  ['growth on a disk above the limit', used(90), used(91), 80, /image disk/],
  ['files that use up the inodes', inodes(0.5), inodes(0.09), 80, /inodes/],
  ['more files', inodes(0.5), inodes(0.11), 80, undefined],
  ['an unchanged lack of inodes', inodes(0.09), inodes(0.09), 80, undefined],
  ['a lack of inodes without a limit', inodes(0.5), inodes(0.09), 100, undefined],
  ['an unknown disk', undefined, used(90), 80, undefined],
] as const)
  it(`a copy ${expected ? 'stops' : 'continues'} after ${title}`, () => {
    assert.match(exceededDisk(before, now, limit) ?? 'none', expected ?? /^none$/)
  })

it('blobs and snapshots each count against their own disk', () => {
  const leftMib = (disk: DiskUsage) => Math.round(bytesLeftAfter(disk, 80, 20 * mib) / mib)
  assert.deepEqual([used(74), split(74), used(77, { snapshots: used(10) })].map(leftMib), [0, 20, 10])
})

it("the watch passes on its work's result and error", async () => {
  const measure = async () => used(10)
  assert.equal(await watchingDisks(measure, 80, async () => 'result'), 'result')
  await assert.rejects(
    watchingDisks(measure, 80, () => Promise.reject(new Error('own'))),
    /own/,
  )
})

for (const [otherMib, expectedMib] of [
  [0, 60],
  [50, 10],
] as const)
  it(`a stream stops at the limit if another program writes ${otherMib} MiB meanwhile`, async () => {
    let writtenMib = 0
    const measure = async () => used(74 + (writtenMib + (writtenMib > 0 ? otherMib : 0)) / 10 - 0.001)
    const limited = limitStreams(measure, 80, () => new Error('full'))
    await assert.rejects(async () => {
      for await (const _ of limited(Readable.from(Array(100).fill(new Uint8Array(mib))))) writtenMib++
    }, /full/)
    assert.equal(writtenMib, expectedMib)
  })

it("a container's root stands for the snapshots' disk only if it is one of those snapshots", () => {
  const has = (snapshotter: string, root: string, upperDir?: string) =>
    hasRootIn(`/cd/snapshotter.v1.${snapshotter}`, [{ point: '/', root, ...(upperDir && { upperDir }) }])
  assert.ok(has('overlayfs', '/', '/cd/snapshotter.v1.overlayfs/snapshots/7/fs'))
  assert.ok(has('native', '/snapshots/7'))
  assert.ok(!has('overlayfs', '/', '/other/snapshots/7/fs'))
  assert.ok(!has('native', '/'))
  assert.ok(!has('devmapper', '/snapshots/7'))
})
