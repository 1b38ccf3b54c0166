import assert from 'node:assert/strict'
import { promises } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { test } from 'node:test'
import { diskLimits } from '../../../lib/base/core/disk-space.ts'
import { createUnlinkedFile } from '../../../lib/base/system/unlinked-file.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const gib = 2 ** 30

for (const [name, sizes, neededGib, isCreated, evictionPercent] of [
  ['spares 3 GiB if the kubelet evicts at 95%', { bsize: 4096, frsize: 4096 }, 3, true, 95],
  ['spares 1 GiB', { bsize: 4096, frsize: 4096 }, 1, true],
  ["is not filled to the kubelet's eviction threshold", { bsize: 4096, frsize: 4096 }, 3, false],
  ['is not overestimated if it prefers large transfers', { bsize: 2 ** 20, frsize: 4096 }, 3, false],
] as const) {
  test(`a disk of 100 GiB that is 82% full ${name}`, async (t) => {
    await using dir = await tempFolder()
    t.mock.method(promises, 'statfs', async () => ({
      ...sizes,
      blocks: (100 * gib) / 4096,
      bavail: (18 * gib) / 4096,
    }))
    syncBuiltinESMExports()
    await using file = await createUnlinkedFile(dir.path, neededGib * gib, diskLimits(evictionPercent))
    assert.equal(file !== undefined, isCreated)
  })
}
