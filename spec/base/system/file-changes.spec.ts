import assert from 'node:assert/strict'
import { appendFile, chmod, mkdir, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { FileChanges } from '../../../lib/base/system/file-changes.ts'
import { eventually } from '../../support/eventually.ts'
import { tempFolder } from '../../support/temp-folder.ts'

type At = (path: string) => string

async function createFiles(at: At): Promise<void> {
  for (const folder of ['certs.d/docker.io', 'volume/..1', 'volume/..2'])
    await mkdir(at(folder), { recursive: true })
  for (const file of ['config', 'other', 'certs.d/docker.io/hosts.toml', 'volume/..1/key', 'volume/..2/key'])
    await writeFile(at(file), '')
  await symlink('..1', at('volume/..data'))
  await symlink('..2', at('volume/..data_tmp'))
  await symlink('..data/key', at('volume/key'))
}

const changes: Record<string, readonly [watched: string, change: (at: At) => Promise<unknown>]> = {
  'a write': ['config', (at) => appendFile(at('config'), 'x')],
  'a new mode': ['config', (at) => chmod(at('config'), 0o400)],
  'a replaced file': ['config', (at) => rename(at('other'), at('config'))],
  'a removed file': ['config', (at) => rm(at('config'))],
  'a new ancestor of a missing file': ['a/b/c', (at) => mkdir(at('a'))],
  'an update of a Kubernetes volume': [
    'volume/key',
    (at) => rename(at('volume/..data_tmp'), at('volume/..data')),
  ],
  'a write to the target of a link': ['volume/key', (at) => appendFile(at('volume/..1/key'), 'x')],
  'a write in a subdirectory': ['certs.d', (at) => appendFile(at('certs.d/docker.io/hosts.toml'), 'x')],
  'a moved directory': ['certs.d', (at) => rename(at('certs.d'), at('old'))],
  'a moved parent': ['volume/key', (at) => rename(at('volume'), at('old'))],
}

for (const [title, [watched, change]] of Object.entries(changes)) {
  test(`reports ${title}, and nothing before it`, async (t) => {
    await using folder = await tempFolder('changes')
    const at: At = (path) => join(folder.path, path)
    await createFiles(at)
    const files = new FileChanges()
    t.after(() => files.reset())
    const take = () => files.take([at(watched)])
    assert.equal(await take(), true)
    await writeFile(at('unrelated'), 'x')
    assert.equal(await take(), false)
    await change(at)
    await eventually(take)
  })
}

test('reports a change after the fallback time, for other paths, and whenever it cannot watch', async (t) => {
  await using folder = await tempFolder('changes')
  const at: At = (path) => join(folder.path, path)
  await createFiles(at)
  const [quick, slow] = [new FileChanges(50), new FileChanges()]
  t.after(() => [quick.reset(), slow.reset()])
  await quick.take([at('config')])
  await eventually(() => quick.take([at('config')]))
  const taken = []
  for (const path of ['config', 'config', 'other', 'config/below/file', 'config/below/file'])
    taken.push(await slow.take([at(path)]))
  assert.deepEqual(taken, [true, false, true, true, true])
})
