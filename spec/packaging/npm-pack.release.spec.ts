import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { cp, readFile, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { runNpm } from '../support/npm.ts'
import { runOrFail, runToEnd } from '../support/processes.ts'
import { projectDir, readPackageFile } from '../support/project.ts'
import { type TempFolder, tempFolder } from '../support/temp-folder.ts'

describe('npm pack in a new clone', () => {
  let clone: TempFolder

  before(async () => {
    clone = await tempFolder('npm-pack')
    const listing = ['ls-files', '-z', '--cached', '--others', '--exclude-standard', ':!spec', ':!fixtures']
    const { stdout } = await runOrFail('git', listing, { cwd: projectDir })
    for (const path of stdout.split('\0').filter((path) => path !== '' && path !== 'node_modules'))
      await cp(join(projectDir, path), join(clone.path, path), { verbatimSymlinks: true })
  })
  after(() => clone[Symbol.asyncDispose]())

  it('fails before npm ci, and names that command', async () => {
    const { code, stderr } = await runToEnd('npm', ['pack'], { cwd: clone.path })
    assert.deepEqual([code, globSync('*.tgz', { cwd: clone.path })], [1, []])
    assert.match(stderr, /run npm ci/)
  })

  it('builds the program, and packs each file that package.json names', async () => {
    await symlink(join(projectDir, 'node_modules'), join(clone.path, 'node_modules'))
    const { stdout } = await runNpm(['pack', '--json'], { cwd: clone.path, timeoutMs: 240_000 })
    const packed = JSON.parse(stdout)[0].files.map(({ path }: { path: string }) => path)
    const { bin, exports } = Object(readPackageFile())
    const named = [bin, exports['.']].flatMap((paths) => Object.values<string>(paths))
    const missing = [...named, 'dist/bin/starling.js'].filter((path) => !packed.includes(join(path)))
    assert.deepEqual(missing, [])
  })
})

it('no dependency may run a script during its installation', async () => {
  const { packages } = JSON.parse(await readFile(join(projectDir, 'package-lock.json'), 'utf8'))
  const scripted = Object.keys(packages).filter((path) => path !== '' && packages[path].hasInstallScript)
  const denied = scripted.map((path) => [path.split('node_modules/').at(-1), false])
  assert.deepEqual(readPackageFile().allowScripts, Object.fromEntries(denied))
})
