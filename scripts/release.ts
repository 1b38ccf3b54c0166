/**
 * `npm run release -- VERSION` sets the version and writes the artifacts to release/VERSION.
 *
 *   --image REPOSITORY       the default image repository of the packaged chart
 *   --url URL                the directory from which Krew downloads the archives; without it, Krew needs --archive
 *   --executables DIRECTORY  takes the archives that `npm run executable` has built on each platform
 *
 * The build runs in a copy of the last commit, so a failure leaves the working tree unchanged. This script
 * never tags or pushes. The release workflow runs it on the tag and uploads the artifacts.
 */
import { hash } from 'node:crypto'
import { existsSync, rmSync } from 'node:fs'
import { copyFile, cp, mkdir, readdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { parseDocument } from 'yaml'
import { onEarlyExit, runOrFail } from '../spec/support/processes.ts'
import { findProgram } from '../spec/support/requirements.ts'
import { archiveName, packExecutable, platforms, staysUnsigned } from './executables.ts'
import { projectDir, readPackageFile } from './project.ts'
import { krewFile, krewManifest } from './release-krew.ts'
import { makeSbom, packagesIn } from './release-sbom.ts'
import { stampVersion } from './release-stamp.ts'

/** Semantic Versioning 2.0.0 without build metadata, which no image tag can have. */
const versionPattern =
  /^(?:0|[1-9]\d*)(?:\.(?:0|[1-9]\d*)){2}(?:-(?:0|[1-9]\d*|\d*[a-z-][\da-z-]*)(?:\.(?:0|[1-9]\d*|\d*[a-z-][\da-z-]*))*)?$/i
/** The version must fit into a membership record. */
const maxVersionLength = 32

interface ReleaseOptions {
  readonly image?: string | undefined
  readonly url?: string | undefined
  readonly executables?: string | undefined
}

const git = async (...args: readonly string[]) => (await runOrFail('git', args, { cwd: projectDir })).stdout

const isTagged = async (version: string, ...filter: readonly string[]) =>
  (await git('tag', '--list', ...filter, `v${version}`)) !== ''

/** @throws Error if this version cannot be released from the current commit */
async function checkRelease(version: string, target: string): Promise<void> {
  if (!versionPattern.test(version) || version.length > maxVersionLength) {
    throw new Error(`${JSON.stringify(version)} is not a version such as 1.2.3 or 1.2.3-rc.1`)
  }
  if ((await git('status', '--porcelain')) !== '')
    throw new Error('the working tree has uncommitted changes; commit or stash them')
  if (await isTagged(version)) {
    if (!(await isTagged(version, '--points-at', 'HEAD')))
      throw new Error(`tag v${version} points to another commit; check it out or choose a new version`)
    const committed = readPackageFile().version
    if (committed !== version)
      throw new Error(
        `tag v${version} has version ${committed} in package.json; run the release before tagging`,
      )
  }
  if (existsSync(target)) throw new Error(`${target} already exists; remove it first`)
}

/** Exports the last commit to `stage` and links the installed dependencies into it. */
async function checkOut(stage: string): Promise<void> {
  await mkdir(stage, { recursive: true })
  await git('archive', '--output', join(stage, 'source.tar'), 'HEAD')
  await runOrFail('tar', ['-xf', 'source.tar'], { cwd: stage })
  await symlink(join(projectDir, 'node_modules'), join(stage, 'node_modules'))
}

/** Packages the chart from a copy, so that `image` never ends up in the repository's own values. */
async function packageChart(helm: string, stage: string, image: string | undefined): Promise<string> {
  const chart = join(stage, 'chart')
  const source = join(chart, 'starling')
  await cp(join(stage, 'deploy', 'helm', 'starling'), source, { recursive: true, dereference: true })
  if (image !== undefined) {
    const file = join(source, 'values.yaml')
    const values = parseDocument(await readFile(file, 'utf8'))
    values.setIn(['image', 'repository'], image)
    await writeFile(file, values.toString({ lineWidth: 0 }))
  }
  await runOrFail(helm, ['package', source, '--destination', chart])
  return chart
}

/**
 * Builds the plugin's archives, or copies them from `prebuilt`. Returns a line about each one that is missing or unsigned.
 * @throws Error if `prebuilt` lacks a required one
 */
async function addExecutables(dist: string, out: string, prebuilt: string | undefined): Promise<string[]> {
  const notes: string[] = []
  for (const platform of platforms) {
    const name = archiveName(platform)
    if (prebuilt === undefined) {
      await packExecutable(dist, platform, out)
      if (staysUnsigned(platform))
        notes.push(`Unsigned: ${name}; on a Mac, run codesign --sign - kubectl-starling before you use it`)
    } else if (existsSync(join(prebuilt, name))) await copyFile(join(prebuilt, name), join(out, name))
    else if (platform.isOptional) notes.push(`Skipped: ${name} is not in ${prebuilt}`)
    else throw new Error(`${name} is not in ${prebuilt}; run npm run executable on that platform`)
  }
  return notes
}

/** The SHA-256 of each file in `dir`, by its name. */
async function checksums(dir: string): Promise<Map<string, string>> {
  const sums = new Map<string, string>()
  for (const name of (await readdir(dir)).sort())
    sums.set(name, hash('sha256', await readFile(join(dir, name))))
  return sums
}

/** Writes the artifacts to `out`. Returns a line about each one that is missing or unsigned. */
async function buildArtifacts(
  stage: string,
  out: string,
  version: string,
  { image, url, executables }: ReleaseOptions & { readonly url: string },
): Promise<readonly string[]> {
  await mkdir(out)
  // The chart is quick, so a problem with it shows before the build.
  const helm = findProgram('helm')
  if (helm !== undefined) {
    const chart = await packageChart(helm, stage, image)
    // Helm's default file name collides with the npm package.
    await rename(join(chart, `starling-${version}.tgz`), join(out, `starling-chart-${version}.tgz`))
  }
  const dist = join(stage, 'dist')
  await runOrFail(process.execPath, [join('scripts', 'build.ts'), dist], { cwd: stage })
  await runOrFail('npm', ['pack', '--silent', '--pack-destination', out], { cwd: dist })
  await copyFile(join(dist, 'THIRD-PARTY.txt'), join(out, 'THIRD-PARTY.txt'))
  const bundled = packagesIn(await readFile(join(out, 'THIRD-PARTY.txt'), 'utf8'))
  await writeFile(join(out, `starling-${version}.cdx.json`), await makeSbom(stage, bundled))
  const notes = await addExecutables(dist, out, executables)
  await writeFile(join(out, krewFile), krewManifest(version, url, await checksums(out)))
  const sums = [...(await checksums(out))].map(([name, sum]) => `${sum}  ${name}\n`)
  await writeFile(join(out, 'SHA256SUMS'), sums.join(''))
  return helm === undefined ? [...notes, 'Skipped: the chart: helm is not installed'] : notes
}

/** Moves the artifacts and version changes into the working tree, and rolls back on failure. */
async function applyRelease(
  stage: string,
  changed: readonly string[],
  out: string,
  target: string,
): Promise<void> {
  await mkdir(dirname(target), { recursive: true })
  await rename(out, target)
  try {
    for (const file of changed) await copyFile(join(stage, file), join(projectDir, file))
  } catch (error) {
    await rm(target, { recursive: true, force: true })
    await git('checkout', '--', ...changed)
    throw error
  }
}

async function release(version: string, options: ReleaseOptions): Promise<string> {
  const target = join(projectDir, 'release', version)
  await checkRelease(version, target)
  const stage = join(projectDir, '.tmp', `release-${process.pid}`)
  const remove = () => rmSync(stage, { recursive: true, force: true })
  onEarlyExit(remove)
  try {
    await checkOut(stage)
    const changed = await stampVersion(stage, readPackageFile().version, version)
    const out = join(stage, 'out')
    const { url = pathToFileURL(target).href } = options
    const notes = await buildArtifacts(stage, out, version, { ...options, url })
    await applyRelease(stage, changed, out, target)
    const files = (await readdir(target)).map((name) => `  ${name}\n`).join('')
    const summary = [
      `release/${version} contains:\n${files}`,
      `  The npm package is the same for amd64 and arm64.\n`,
      ...notes.map((line) => `${line}\n`),
      changed.length === 0 ? '' : `Version updated in: ${changed.join(', ')}\n`,
    ].join('')
    if (await isTagged(version)) return summary
    return [
      summary,
      '\nTo publish the release:\n',
      changed.length === 0 ? '' : `  git commit --all --message "Starling ${version}"\n`,
      `  git tag --annotate v${version} --message "Starling ${version}"\n`,
      `  git push origin HEAD v${version}\n`,
    ].join('')
  } finally {
    remove()
  }
}

if (import.meta.main) {
  try {
    const { values, positionals } = parseArgs({
      allowPositionals: true,
      options: { image: { type: 'string' }, url: { type: 'string' }, executables: { type: 'string' } },
    })
    const [version = '', ...rest] = positionals
    if (rest.length > 0 || version === '') throw new Error('specify one version: npm run release -- 1.2.3')
    process.stdout.write(await release(version, values))
  } catch (error) {
    process.stderr.write(`release: ${error instanceof Error ? error.message : String(error)}\n`)
    process.exitCode = 1
  }
}
