import { spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync, rmSync } from 'node:fs'
import { cp, mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { runNpm } from './npm.ts'
import { onEarlyExit, runOrFail } from './processes.ts'
import { projectDir } from './project.ts'
import { skipWithout } from './requirements.ts'
import type { TempFolder } from './temp-folder.ts'
import { mayFetch, testCache } from './test-cache.ts'

/** The only release that must share a cluster with this version, and the target of a rollback. */
export const lastRelease = 'e725cd0a'
export const lastVersion = '0.16.0'

/** The build is cached, because it is slow and a commit never changes. */
const builtDir = join(projectDir, 'node_modules', '.cache', `starling-${lastRelease}`)
/** `npm ci` empties node_modules, so the user's cache keeps the original. A copy finds the clone's type declarations. */
const cachedDir = testCache(`starling-${lastRelease}`)

/** Large development tools that a build without type declarations does not use. */
const unusedTools = ['@biomejs/biome', 'axe-core', 'typescript']

/** For the `skip` option of tests that start released nodes: `false`, or why there are none. */
export function skipWithoutReleased(): string | false {
  if (existsSync(builtDir) || existsSync(cachedDir)) return false
  if (!mayFetch()) return 'the build of the last release needs to download its libraries'
  return skipWithout('npm') || skipWithoutCommit(lastRelease)
}

/** For the `skip` option of tests that call `extractCommit`. */
export function skipWithoutCommit(commit: string): string | false {
  const missing = skipWithout('git', 'tar')
  if (missing !== false) return missing
  const found = spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: projectDir })
  return found.status === 0 ? false : `the history of this clone has no commit ${commit}`
}

/** Writes the files of a commit into `dir`: all of them, or those below `paths`. */
export async function extractCommit(commit: string, dir: string, ...paths: readonly string[]): Promise<void> {
  await mkdir(dir, { recursive: true })
  const archive = join(dir, 'source.tar')
  await runOrFail('git', ['archive', '--output', archive, commit, ...paths], { cwd: projectDir })
  await runOrFail('tar', ['-xf', archive, '-C', dir])
}

/** The `starling` of the last release, built from the history once for this user. Returns the path of the program. */
export async function releasedBin(): Promise<string> {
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
  await extractCommit(lastRelease, path)
  await installLibraries(path)
  return {
    path,
    async [Symbol.asyncDispose]() {
      forget()
      remove()
    },
  }
}

/** Installs the versions that the release had locked, without the packages that its build does not need. */
async function installLibraries(source: string): Promise<void> {
  const file = join(source, 'package.json')
  const manifest = JSON.parse(await readFile(file, 'utf8'))
  // These are copies of Node.js. `--omit=optional` would also skip the bundler's native binding.
  delete manifest.optionalDependencies
  for (const name of unusedTools) delete manifest.devDependencies[name]
  await writeFile(file, JSON.stringify(manifest))
  await runNpm(['ci', '--prefer-offline', '--ignore-scripts'], { cwd: source, timeoutMs: 300_000 })
}
