import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { type FileRecord, readState, writeState } from '../../../lib/images/import/state-file.ts'
import { readReleased, withFile } from '../../support/released-fixtures.ts'
import { tempFolder } from '../../support/temp-folder.ts'

test('does not retry a file that this version has rejected', async () => {
  await using folder = await tempFolder('sf')
  const file = join(folder.path, 'state.json')
  const record: FileRecord = { sizeBytes: 1, mtimeMs: 2, sha256: undefined, images: [], problem: undefined }
  const state = new Map([
    ['good.tar', record],
    ['short-name.tar', { ...record, problem: 'no image in it has a full name' }],
  ])
  await writeState(file, state)
  assert.deepEqual([...(await readState(file)).state.keys()], ['good.tar', 'short-name.tar'])
})

test('retries only the files that an earlier version rejected, or whose image names conflicted', async () => {
  const { 'state.json': text = '' } = readReleased<Record<string, string>>('adbf077', 'images-directory')
  const { state, damaged } = await withFile('state.json', Buffer.from(text), (dir) =>
    readState(join(dir, 'state.json')),
  )
  const isModified = Object.fromEntries([...state].map(([name, { mtimeMs }]) => [name, mtimeMs === 0]))
  assert.deepEqual([isModified, damaged], [{ 'a.tar': true, 'b.tar': true, 'c.tar': false }, false])
})
