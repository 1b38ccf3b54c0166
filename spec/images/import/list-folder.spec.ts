import assert from 'node:assert/strict'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { FolderLister } from '../../../lib/images/import/list-folder.ts'
import { tarBytes } from '../../base/archive/archive-place.ts'
import { runOrFail } from '../../support/processes.ts'
import { tempFolder } from '../../support/temp-folder.ts'

describe('FolderLister', () => {
  it('selects files by case-insensitive extension or by content, and explains skipped ones', async () => {
    await using folder = await tempFolder('lf')
    const dir = folder.path
    const tar = await tarBytes([[{ name: 'a' }, 'b']])
    const archives = ['a.TAR', 'b.Tar.Gz', 'c.tar.xz', 'd.txz', 'e.gz', 'images', 'app-1.2', 'team_app:3.20']
    for (const name of [...archives, 'list.TXT']) await writeFile(join(dir, name), tar)
    const others: Readonly<Record<string, readonly [content: string | Uint8Array, reason: RegExp]>> = {
      '.hidden.tar': [tar, /^hidden files are not imported$/],
      'README.md': ['# Images', /^neither an archive nor a reference list$/],
      'app.img': [tar, /^the archive has the unrecognized extension \.img; change it to \.tar$/],
      'app.tar.part': [tar, /temporary or incomplete/],
      notes: ['alpine:3', /^not an archive; if it is a reference list, add the extension \.txt$/],
      'old.tar~': [tar, /temporary or incomplete/],
    }
    for (const [name, [content]] of Object.entries(others)) await writeFile(join(dir, name), content)
    await mkdir(join(dir, 'more'))
    await symlink('nowhere', join(dir, 'link.tar'))
    await runOrFail('mkfifo', [join(dir, 'pipe')])

    const lister = new FolderLister()
    const { files, leftAlone } = await lister.list(dir)
    assert.deepEqual(files.map(({ name }) => name).sort(), [...archives, 'link.tar', 'list.TXT'].sort())
    const reasons = new Map(leftAlone.map(({ file, reason }) => [file, reason]))
    for (const [name, [, reason]] of Object.entries(others))
      assert.match(reasons.get(name) ?? '', reason, name)
    assert.match(reasons.get('more') ?? '', /^subdirectories are not imported/)
    assert.equal(reasons.size, Object.keys(others).length + 2)
    assert.deepEqual(await lister.list(dir), { files, leftAlone })
  })

  it('selects a file once its content identifies it as an archive', async () => {
    await using folder = await tempFolder('lf')
    const [file, lister] = [join(folder.path, 'images'), new FolderLister()]
    await writeFile(file, '')
    assert.equal((await lister.list(folder.path)).leftAlone.length, 1)
    await writeFile(file, await tarBytes([[{ name: 'a' }, 'b']]))
    assert.equal((await lister.list(folder.path)).files.length, 1)
    assert.deepEqual(await lister.list(join(folder.path, 'nowhere')), { files: [], leftAlone: [] })
  })
})
