import assert from 'node:assert/strict'
import { mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { replaceFile } from '../../../lib/base/system/replace-file.ts'
import { tempFolder } from '../../support/temp-folder.ts'

describe('replacing a file', () => {
  it('writes the new content with mode 0600, even if a crash left a temporary file', async () => {
    await using folder = await tempFolder('replace')
    const path = join(folder.path, 'file')
    await writeFile(path, 'old', { mode: 0o644 })
    await writeFile(`${path}.new`, 'half', { mode: 0o666 })
    await replaceFile(path, 'new')
    assert.equal(await readFile(path, 'utf8'), 'new')
    assert.equal((await stat(path)).mode & 0o777, 0o600)
    assert.deepEqual(await readdir(folder.path), ['file'])
  })

  it('changes nothing if the path is a directory', async () => {
    await using folder = await tempFolder('replace')
    const path = join(folder.path, 'file')
    await mkdir(join(path, 'inside'), { recursive: true })
    await assert.rejects(replaceFile(path, 'new'), { code: 'EISDIR' })
    assert.deepEqual(await readdir(folder.path), ['file'])
  })
})
