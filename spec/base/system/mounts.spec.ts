import assert from 'node:assert/strict'
import { renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { it } from 'node:test'
import { watchMounts } from '../../../lib/base/system/mounts.ts'
import { eventually } from '../../support/eventually.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const line = (root: string, point: string) => `90 80 8:1 ${root} ${point} rw - ext4 /dev/sda1 rw\n`
const others = line('/', '/') + line('/etc/my\\040d', '/my\\040d')
const certs = (root: string) => line(`/etc/my\\040d/${root}`, '/my\\040d/certs.d')

for (const [name, after] of Object.entries({
  'is detached': others,
  'has a deleted source': others + certs('certs.d//deleted'),
  'has a renamed source': others + certs('old.d'),
}))
  it(`reports a mount that ${name}, but only to its own watcher`, async (t) => {
    await using folder = await tempFolder('mounts')
    const file = join(folder.path, 'mountinfo')
    writeFileSync(file, others + certs('certs.d'))
    const lost: string[] = []
    for (const path of ['/my d/certs.d.other', '/my d/certs.d/'])
      t.after(await watchMounts([path], (point) => lost.push(point), { file, intervalMs: 5 }))
    writeFileSync(`${file}.new`, after)
    renameSync(`${file}.new`, file)
    await eventually(() => lost.length > 0)
    assert.deepEqual(lost, ['/my d/certs.d'])
  })
