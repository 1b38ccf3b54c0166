import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { FolderWatch } from '../../../../lib/adapters/stores/containerd/folder-watch.ts'
import { eventually } from '../../../support/eventually.ts'
import { tempFolder } from '../../../support/temp-folder.ts'

it('rescans the directory after the inotify queue overflows', {
  skip: process.platform !== 'linux',
}, async () => {
  await using folder = await tempFolder('fw')
  const blobs = join(folder.path, 'blobs', 'sha256')
  await mkdir(blobs, { recursive: true })
  let rescans = 0
  const heard = new Set<string>()
  const watch = new FolderWatch(folder.path, {
    changed: (digest) => heard.add(digest),
    rescan: () => rescans++,
    failed: (problem) => assert.fail(problem),
  })
  try {
    await eventually(() => rescans === 1)
    const count = 17_000
    const names = 'for (my $i = 0; $i < $ARGV[0]; $i++) { open(my $f, ">", sprintf("%064x", $i)); }'
    execFileSync('perl', ['-e', names, String(count)], { cwd: blobs })
    await eventually(() => rescans === 2)
    assert.ok(heard.size < count, 'nothing was lost')
  } finally {
    watch.close()
  }
})
