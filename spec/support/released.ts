import { spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { cp, mkdir, readFile, rename, rm, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { runNpm } from './npm.ts'
import { onEarlyExit, runOrFail } from './processes.ts'
import { projectDir } from './project.ts'
import { skipWithout } from './requirements.ts'
import type { TempFolder } from './temp-folder.ts'
import { testCache } from './test-cache.ts'

/** Version 0.14.0: the only release that must share a cluster with this version, and the target of a rollback. */
const lastRelease = 'b616958a'

/** The build is cached, because it is slow and a commit never changes. */
const builtDir = join(projectDir, 'node_modules', '.cache', `starling-${lastRelease}`)

/** For the `skip` option of tests that start released nodes: `false`, or why there are none. */
export function skipWithoutReleased(): string | false {
  if (existsSync(builtDir)) return false
  const missing = skipWithout('git', 'tar')
  if (missing !== false) return missing
  const found = spawnSync('git', ['cat-file', '-e', `${lastRelease}^{commit}`], { cwd: projectDir })
  return found.status === 0 ? false : `the history of this clone has no commit ${lastRelease}`
}

/** The `starling` of the last release, built from the history once for this user. Returns the path of the program. */
export async function releasedBin(): Promise<string> {
  // `npm ci` empties node_modules, so the user's cache keeps the original. A copy finds the clone's type declarations.
  const cachedDir = testCache(`starling-${lastRelease}`)
  if (!existsSync(builtDir)) {
    if (!existsSync(cachedDir)) await build(cachedDir)
    await copyAtomically(cachedDir, builtDir)
  }
  return join(builtDir, 'bin', 'starling.js')
}

async function build(target: string): Promise<void> {
  await using source = await releasedSource()
  const built = join(source.path, 'dist')
  await runOrFail(process.execPath, ['scripts/build.ts', built, '--no-declarations'], { cwd: source.path })
  await copyAtomically(built, target)
}

async function copyAtomically(source: string, target: string): Promise<void> {
  const draft = `${target}.${randomUUID()}`
  await cp(source, draft, { recursive: true, verbatimSymlinks: true })
  // Another test file may have been faster.
  await rename(draft, target).catch(async (error: unknown) => {
    await rm(draft, { recursive: true })
    if (!existsSync(target)) throw error
  })
}

/** Extracts the released sources, with their dependencies, into a directory that is removed on disposal. */
export async function releasedSource(): Promise<TempFolder> {
  const path = join(projectDir, '.tmp', `released-${lastRelease}-${process.pid}`)
  const remove = () => rmSync(path, { recursive: true, force: true })
  const forget = onEarlyExit(remove)
  await mkdir(path, { recursive: true })
  const archive = join(path, 'source.tar')
  await runOrFail('git', ['archive', '--output', archive, lastRelease], { cwd: projectDir })
  await runOrFail('tar', ['-xf', archive, '-C', path])
  if (await hasSameDependencies(path)) {
    await symlink(join(projectDir, 'node_modules'), join(path, 'node_modules'))
  } else {
    await runNpm(['ci', '--prefer-offline', '--ignore-scripts'], { cwd: path, timeoutMs: 300_000 })
  }
  return {
    path,
    async [Symbol.asyncDispose]() {
      forget()
      remove()
    },
  }
}

/** Whether the installed packages match those of the release. */
async function hasSameDependencies(source: string): Promise<boolean> {
  const { dependencies, devDependencies } = JSON.parse(await readFile(join(source, 'package.json'), 'utf8'))
  return Object.entries<string>({ ...dependencies, ...devDependencies }).every(([name, wanted]) => {
    const file = join(projectDir, 'node_modules', name, 'package.json')
    return existsSync(file) && wanted.endsWith(JSON.parse(readFileSync(file, 'utf8')).version)
  })
}
