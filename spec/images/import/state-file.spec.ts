import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { type FileRecord, readState, writeState } from '../../../lib/images/import/state-file.ts'
import { tempFolder } from '../../support/temp-folder.ts'

test('retries only the files that an earlier version rejected', async () => {
  await using folder = await tempFolder('sf')
  const file = join(folder.path, 'state.json')
  const record: FileRecord = { sizeBytes: 1, mtimeMs: 2, sha256: undefined, images: [], problem: undefined }
  const state = new Map([
    ['good.tar', record],
    ['short-name.tar', { ...record, problem: 'no image in it has a full name' }],
  ])
  await writeState(file, state)
  assert.deepEqual([...(await readState(file)).state.keys()], ['good.tar', 'short-name.tar'])
  const { reader: _, ...earlier } = JSON.parse(await readFile(file, 'utf8'))
  await writeFile(file, JSON.stringify(earlier))
  const { state: kept, damaged } = await readState(file)
  assert.deepEqual([[...kept.keys()], damaged], [['good.tar'], false])
})

test('reprocesses only the files whose image names conflicted in an earlier version', async () => {
  await using folder = await tempFolder('sf')
  const file = join(folder.path, 'state.json')
  const record = (name: string, digit: string) => ({
    sizeBytes: 1,
    mtimeMs: 2,
    sha256: 'x',
    images: [{ name, digest: `sha256:${digit.repeat(64)}` }],
  })
  const files = { a: record('r.test/a:1', '1'), b: record('r.test/a:1', '2'), c: record('r.test/c:1', '3') }
  await writeFile(file, JSON.stringify({ version: 1, reader: 2, files }))
  const { state } = await readState(file)
  assert.deepEqual(
    [...state.values()].map(({ mtimeMs }) => mtimeMs),
    [0, 0, 2],
  )
})
