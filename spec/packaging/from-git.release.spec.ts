import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { runNpm } from '../support/npm.ts'
import { runOrFail } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { assertShares, startPair } from './sharing.ts'

const skip = existsSync(join(projectDir, '.git')) ? false : 'not a git clone'

test('a git URL can be installed: the command works, the package can be imported, and two nodes share an image', {
  skip,
}, async () => {
  await using folder = await tempFolder('from-git')
  const cwd = folder.path
  await writeFile(join(cwd, 'package.json'), '{ "private": true, "type": "module" }')
  const quiet = ['--no-audit', '--no-fund', '--prefer-offline']
  const source = `git+${pathToFileURL(projectDir)}`
  await runNpm(['install', ...quiet, source], { cwd, timeoutMs: 280_000 })
  const version = await runOrFail(join(cwd, 'node_modules', '.bin', 'starling'), ['version'], { cwd })
  assert.match(version.stdout, /^starling \d/)
  const program = "import { startNode } from 'starling'; console.log(typeof startNode)"
  const imported = await runOrFail(process.execPath, ['--input-type=module', '--eval', program], { cwd })
  assert.equal(imported.stdout.trim(), 'function')
  await using cluster = await startPair(join(cwd, 'node_modules', 'starling', 'dist', 'bin', 'starling.js'))
  await assertShares(cluster)
})
