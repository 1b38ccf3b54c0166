import { spawnSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { cp, mkdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { runNpm } from './npm.ts'
import { onEarlyExit, runOrFail } from './processes.ts'
import { projectDir } from './project.ts'
import { skipWithout } from './requirements.ts'
import type { TempFolder } from './temp-folder.ts'
import { testCache } from './test-cache.ts'

/** Version 0.14.0: the only release that must share a cluster with this version, and the target of a rollback. */
export const lastRelease = 'b616958a'
/** Version 0.3.0, from which the test of the systemd installation upgrades. */
export const previousRelease = '38b9156e'
/** Version 0.4.0, the last one with evidence per repository. */
export const release040 = '848043de'

/** The build is cached, because it is slow and a commit never changes. */
const builtDirOf = (commit: string) => join(projectDir, 'node_modules', '.cache', `starling-${commit}`)

/** For the `skip` option of tests that start released nodes: `false`, or why there are none. */
export function skipWithoutReleased(commit = lastRelease): string | false {
  if (existsSync(builtDirOf(commit))) return false
  const missing = skipWithout('git', 'tar')
  if (missing !== false) return missing
  const found = spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: projectDir })
  return found.status === 0 ? false : `the history of this clone has no commit ${commit}`
}

/** The `starling` of a released commit, built from the history once for this user. Returns the path of the program. */
export async function releasedBin(commit = lastRelease): Promise<string> {
  const builtDir = builtDirOf(commit)
  // `npm ci` empties node_modules, so the user's cache keeps the original. A copy finds the clone's type declarations.
  const cachedDir = testCache(`starling-${commit}`)
  if (!existsSync(builtDir)) {
    if (!existsSync(cachedDir)) await build(commit, cachedDir)
    await copyAtomically(cachedDir, builtDir)
  }
  return join(builtDir, 'bin', 'starling.js')
}

async function build(commit: string, builtDir: string): Promise<void> {
  await using source = await releasedSource(commit)
  const built = join(source.path, 'dist')
  const script = existsSync(join(source.path, 'scripts/build.ts'))
    ? 'scripts/build.ts'
    : 'spec/support/build.ts'
  // Released builds fail on any warning of the bundler, including its warning about a slow machine.
  const scriptFile = join(source.path, script)
  const text = await readFile(scriptFile, 'utf8')
  const patched = text
    .replace('onLog(', 'checks: { bundlerTimings: false }, onLog(')
    // Tests read the declarations only of the first release, whose script lacks this parameter.
    .replace('skipDeclarations = false', 'skipDeclarations = true')
  await writeFile(scriptFile, patched)
  await runOrFail(process.execPath, [script, built], { cwd: source.path })
  await copyAtomically(built, builtDir)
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
export async function releasedSource(commit = lastRelease): Promise<TempFolder> {
  const path = join(projectDir, '.tmp', `released-${commit}-${process.pid}`)
  const remove = () => rmSync(path, { recursive: true, force: true })
  const forget = onEarlyExit(remove)
  await mkdir(path, { recursive: true })
  const archive = join(path, 'source.tar')
  await runOrFail('git', ['archive', '--output', archive, commit], { cwd: projectDir })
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

/** Version 0.9.0, the first one with kept copies. */
export const release090 = '79ecf6ef'
/** Version 0.10.0, which made the mirror the `server` of hosts.toml. */
export const release0100 = 'ce4ce1fd'
/** Version 0.11.0, the last one with absolute paths in hosts.toml. */
export const release0110 = '52a11e0d'
/** Version 0.12.0, the last one with TLS files beside hosts.toml. */
export const release0120 = 'a73cf0fb'
/** Version 0.13.0, the first one whose hosts.toml contains the operator's lines. */
export const release0130 = '5b58b9fd'
