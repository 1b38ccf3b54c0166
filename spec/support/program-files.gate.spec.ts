import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { it } from 'node:test'
import { runOrFail } from './processes.ts'
import { programFiles } from './program-files.ts'
import { skipWithout } from './requirements.ts'
import { tempFolder } from './temp-folder.ts'

const skip = skipWithout('ldd', 'chroot') || (process.getuid?.() !== 0 && 'chroot needs root')

it("Node.js starts from its image's files, wherever the host keeps its libraries", { skip }, async () => {
  await using root = await tempFolder('root')
  for (const { name, mode, bytes } of await programFiles('node', process.execPath)) {
    await mkdir(dirname(join(root.path, name)), { recursive: true })
    await writeFile(join(root.path, name), bytes(), { mode })
  }
  const { stdout } = await runOrFail('chroot', [root.path, '/node', '--version'])
  assert.equal(stdout.trim(), process.version)
})
