import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { type DiskSpace, diskProblems, diskSpaceOf } from '../../../lib/images/copies/disk-watch.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const gib = 2 ** 30

function room(changes: Partial<DiskSpace>): DiskSpace {
  return {
    disk: 'content',
    path: '/c',
    freeBytes: 50 * gib,
    sizeBytes: 100 * gib,
    freeFiles: 1e6,
    device: 1,
    ...changes,
  }
}

const rows: readonly (readonly [
  title: string,
  diskSpaces: readonly DiskSpace[],
  expected: readonly string[],
])[] = [
  ['are absent with enough free space', [room({})], []],
  [
    'are absent for a large, almost full disk that still has space for images',
    [room({ freeBytes: 21 * gib, sizeBytes: 10_000 * gib })],
    [],
  ],
  ['report little remaining space', [room({ freeBytes: 4 * gib })], ['DISK_LOW /c']],
  ['report a full disk', [room({ freeBytes: 4096 })], ['DISK_FULL /c']],
  ['report exhausted inodes', [room({ freeFiles: 0 })], ['DISK_FULL /c']],
  ['ignore inodes if they are unlimited', [room({ freeFiles: undefined })], []],
  [
    'appear once per device',
    [
      room({ disk: 'data', path: '/d', freeBytes: 0 }),
      room({ freeBytes: 0 }),
      room({ disk: 'data', path: '/e', freeBytes: 0, device: 2 }),
    ],
    ['DISK_FULL /c', 'DISK_FULL /e'],
  ],
]

describe('disk warnings', () => {
  for (const [title, diskSpaces, expected] of rows) {
    it(title, () => {
      const found = diskProblems(diskSpaces).map(({ code, message }) => `${code} ${/\/\w/.exec(message)}`)
      assert.deepEqual(found, expected)
    })
  }

  it('name the remaining space, and the command that frees it or shows the inodes', () => {
    assert.match(diskProblems([room({ freeBytes: 4 * gib })])[0]?.message ?? '', /4 GiB.*crictl rmi --prune/)
    assert.match(diskProblems([room({ freeFiles: 0 })])[0]?.message ?? '', /df -i/)
  })
})

it("measures a new node's disk before containerd has created the content directory", async () => {
  await using root = await tempFolder()
  const sizeOf = async (...names: string[]) =>
    (await diskSpaceOf({ disk: 'content', path: join(root.path, ...names) }))?.sizeBytes
  assert.equal(await sizeOf('content'), (await sizeOf()) ?? assert.fail())
  assert.equal(await sizeOf('unmounted', 'content'), undefined)
})
