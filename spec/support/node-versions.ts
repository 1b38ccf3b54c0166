import { existsSync } from 'node:fs'
import { mkdir, mkdtempDisposable, rename } from 'node:fs/promises'
import { join } from 'node:path'
import { runNpm } from './npm.ts'
import { runOrFail } from './processes.ts'
import { testCache } from './test-cache.ts'

/**
 * Downloads a Node.js from npm into the user's cache once, and returns its path. Its `LICENSE` is beside it.
 * @param arch as in `process.arch`
 */
export async function fetchNode(arch: string, version: string, os = 'linux'): Promise<string> {
  const prefix = os === 'darwin' && arch === 'arm64' ? 'node-bin' : 'node'
  const name = `${prefix}-${os}-${arch}@${version}`
  const dir = join(testCache('node'), name)
  const [program, licence] = [join(dir, 'node'), join(dir, 'LICENSE')]
  if (existsSync(program) && existsSync(licence)) return program
  await mkdir(dir, { recursive: true })
  await using download = await mkdtempDisposable(join(dir, 'download-'))
  const { stdout } = await runNpm(['pack', '--silent', name], { cwd: download.path, timeoutMs: 300_000 })
  await runOrFail('tar', ['-xf', stdout.trim(), 'package/bin/node', 'package/LICENSE'], {
    cwd: download.path,
  })
  await rename(join(download.path, 'package/bin/node'), program)
  await rename(join(download.path, 'package/LICENSE'), licence)
  return program
}
