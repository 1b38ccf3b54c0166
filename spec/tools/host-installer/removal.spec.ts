import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { mkdir, readdir, symlink, writeFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { describe, it } from 'node:test'
import { removeDataFiles } from '../../../lib/tools/host-installer/data-files.ts'
import { checksum } from '../../../lib/tools/host-installer/machine.ts'
import { removeRecorded } from '../../../lib/tools/host-installer/record.ts'
import { projectDir } from '../../support/project.ts'
import { scratchDir } from '../guards/scene.ts'

async function create(dir: string, ...paths: readonly string[]): Promise<void> {
  for (const path of paths) {
    await mkdir(dirname(join(dir, path)), { recursive: true })
    await writeFile(join(dir, path), 'text')
  }
}

const id = randomUUID()
const ownFiles = [
  'members',
  'members.new',
  'lock',
  `lock.12.${id}`,
  'server/state.json',
  `.server-${id}/node-token`,
  `trust.d/${id}/client.key`,
  `issued.d/.${id}-${id}/psk`,
  'import/state.json',
  `import/spread-${id}.txt`,
  `chunk-maps/${'a'.repeat(64)}`,
]

describe('the removal of the data directory', () => {
  it("leaves nothing if all files are Starling's, and can be repeated", async (t) => {
    const dir = join(await scratchDir(t), 'data')
    await create(dir, ...ownFiles)
    await mkdir(join(dir, 'images'))
    await symlink(`trust.d/${id}`, join(dir, 'trust'))
    assert.deepEqual([await removeDataFiles(dir), await removeDataFiles(dir)], [[], []])
    assert.equal(existsSync(dir), false)
  })

  it("keeps and lists the operator's files, also in Starling's directories and under similar names", async (t) => {
    const dir = await scratchDir(t)
    const files = [
      'images/app.tar',
      'images/members',
      'import/app.tar',
      'members.old',
      'server/state.json.old',
    ]
    const dirs = {
      'server.old': 'state.json',
      'images/old': 'a.tar',
      trust: 'client.key',
      'trust.d/old': 'psk',
    }
    const nested = Object.entries(dirs).map((parts) => join(...parts))
    await create(dir, ...ownFiles, ...files, ...nested)
    const listed = (await removeDataFiles(dir)).map((path) => relative(dir, path))
    assert.deepEqual(listed.sort(), [...files, ...Object.keys(dirs)].sort())
    assert.deepEqual(
      [...files, ...nested, ...ownFiles].filter((path) => existsSync(join(dir, path))),
      [...files, ...nested],
    )
  })

  it('follows no link', async (t) => {
    const [dir, elsewhere] = [await scratchDir(t), await scratchDir(t)]
    await create(elsewhere, 'state.json')
    for (const name of ['images', 'server', 'trust']) await symlink(elsewhere, join(dir, name))
    assert.deepEqual((await removeDataFiles(dir)).sort(), [join(dir, 'images'), join(dir, 'server')])
    assert.deepEqual(await readdir(elsewhere), ['state.json'])
  })

  it('knows each name that the sources join to the directory', async (t) => {
    const sources = globSync(join(projectDir, 'lib/**/*.ts')).map((file) => readFileSync(file, 'utf8'))
    const names = Array.from(sources.join().matchAll(/dataDir, '([\w.-]+)'\)/g), ([, name = '']) => name)
    const dir = await scratchDir(t)
    await create(dir, ...names.filter((name) => !['images', 'import', 'chunk-maps'].includes(name)))
    assert.ok(names.length > 10)
    assert.deepEqual(await removeDataFiles(dir), [], 'add these to lib/tools/host-installer/data-files.ts')
  })
})

it("the removal of the installer's files keeps those that may have been changed", async (t) => {
  const dir = await scratchDir(t)
  const at = (name: string) => join(dir, 'etc', name)
  const names = ['unchanged', 'edited', 'unknown', 'link']
  await create(dir, 'etc/unchanged', 'etc/edited', 'etc/unknown', 'target')
  await symlink(join(dir, 'target'), at('link'))
  await mkdir(at('empty'))
  const text = checksum('text')
  const kept = await removeRecorded({
    version: 1,
    made: ['', 'empty', 'missing', ...names].map(at),
    written: { [at('unchanged')]: text, [at('link')]: text, [at('edited')]: checksum('original') },
  })
  const expected = ['edited', 'link', 'unknown']
  assert.deepEqual([kept.sort(), (await readdir(at(''))).sort()], [expected.map(at), expected])
})
