import { existsSync, globSync, rmSync } from 'node:fs'
import { mkdir, mkdtemp, rename, rm, writeFile } from 'node:fs/promises'
import { basename, delimiter, join } from 'node:path'
import { hasDestinationPolicy } from '../../lib/base/core/user-agent.ts'
import { onEarlyExit, type RunOptions, runOrFail, runToEnd } from './processes.ts'
import { findProgram } from './requirements.ts'
import { installationFailed, mayFetch, testCache } from './test-cache.ts'

/** A supported containerd version and the location of its programs. */
export interface ContainerdRelease {
  /** Its version without the patch, such as `1.7`; for titles of tests. */
  readonly series: string
  /** Such as `1.7.24`. Undefined if it is not available on this machine. */
  readonly version: string | undefined
  /** The directory of its programs, or undefined for those on `PATH`. */
  readonly binDir: string | undefined
  /** For the `skip` option of a test: why this version is unavailable. */
  readonly skip: string | false
}

export const enforcesDestinations = ({ version }: Pick<ContainerdRelease, 'version'>) =>
  hasDestinationPolicy(`containerd/${version}`)

/** The Debian suite for each series. If a suite has moved to a newer version, that version is tested, with a warning. */
const suites: readonly (readonly [series: string, suite: string])[] = [
  ['1.6', 'bookworm'],
  ['1.7', 'trixie'],
  ['2.1', 'sid'],
]

/** The gate has passed with these. Debian removes superseded packages, so a download cannot require them. */
const verifiedVersions: readonly string[] = ['1.6.20', '1.7.24', '2.1.9']
const reportedVersions = new Set<string>()

/** Warns once of a version that is not verified. The runner prints a file's output below its failures. */
function warnIfUnverified(version: string | undefined): void {
  if (version === undefined || verifiedVersions.includes(version) || reportedVersions.has(version)) return
  reportedVersions.add(version)
  process.emitWarning(
    `containerd ${version} is not among the verified versions (${verifiedVersions.join(', ')}), so it may cause a failure that is no regression`,
    {
      code: 'UNVERIFIED_CONTAINERD',
      detail:
        'Repeat a failed test on the last commit that passed. Once the gate passes, add the version to spec/support/containerd-release.ts.',
    },
  )
}

const { compare } = new Intl.Collator('en', { numeric: true })
const cacheDir = testCache('containerd')

/** `PATH` with the programs of a release in front; containerd looks there for its shim, too. */
export function releasePath({ binDir }: Pick<ContainerdRelease, 'binDir'>): string {
  const path = process.env.PATH ?? ''
  return binDir === undefined ? path : `${binDir}${delimiter}${path}`
}

async function versionIn(binDir: string | undefined): Promise<string | undefined> {
  const file = binDir === undefined ? findProgram('containerd') : join(binDir, 'containerd')
  if (file === undefined) return undefined
  const outcome = await runToEnd(file, ['--version']).catch(() => undefined)
  return /\bv?(\d+\.\d+\.\d+)/.exec(outcome?.stdout ?? '')?.[1]
}

/** This machine's Debian mirror, which is used for the other suites too. */
async function repositoryUri(): Promise<string> {
  const args = ['indextargets', '--no-release-info', '--format', '$(REPO_URI)', 'Created-By: Packages']
  const { stdout } = await runOrFail('apt-get', args)
  const uri = stdout.split('\n').find((line) => /\/debian\/?$/.test(line))
  if (uri === undefined) throw new Error('this machine has no source of Debian packages')
  return uri
}

/**
 * Unpacks the programs and shared libraries of a suite's packages into `target`, using separate package lists so that the system is unchanged. Concurrent
 * runs are safe, because the directory appears atomically.
 */
export async function fetchPrograms(names: readonly string[], suite: string, target: string): Promise<void> {
  const uri = await repositoryUri()
  await mkdir(cacheDir, { recursive: true })
  const dir = await mkdtemp(join(cacheDir, '.fetch-'))
  const forget = onEarlyExit(() => rmSync(dir, { recursive: true, force: true }))
  try {
    for (const folder of ['lists/partial', 'archives/partial', 'sources'])
      await mkdir(join(dir, folder), { recursive: true })
    const keyring = '/usr/share/keyrings/debian-archive-keyring.gpg'
    const source = { Types: 'deb', URIs: uri, Suites: suite, Components: 'main', 'Signed-By': keyring }
    const lines = Object.entries(source).map(([key, value]) => `${key}: ${value}\n`)
    await writeFile(join(dir, 'sources', 'only.sources'), lines.join(''))
    const settings = {
      'Dir::Etc::SourceList': '/dev/null',
      'Dir::Etc::SourceParts': join(dir, 'sources'),
      'Dir::State::Lists': join(dir, 'lists'),
      'Dir::Cache': dir,
      'APT::Sandbox::User': '',
      'Acquire::Languages': 'none',
      'Acquire::http::Timeout': '20',
    }
    const flags = Object.entries(settings).flatMap(([key, value]) => ['-o', `${key}=${value}`])
    const options: RunOptions = { cwd: dir, timeoutMs: 3 * 60_000 }
    await runOrFail('apt-get', ['-qq', ...flags, '--error-on=any', 'update'], options)
    await runOrFail('apt-get', ['-qq', ...flags, 'download', ...names], options)
    for (const file of globSync('*.deb', { cwd: dir }))
      await runOrFail('dpkg-deb', ['--extract', file, 'root'], options)
    const programs = join(dir, 'programs')
    await mkdir(programs)
    for (const file of globSync(
      ['root/usr/{bin,sbin,libexec/docker/cli-plugins}/*', 'root/usr/lib/*/lib*.so.*'],
      { cwd: dir },
    ))
      await rename(join(dir, file), join(programs, basename(file)))
    await rename(programs, target).catch(async (error: unknown) => {
      if (!existsSync(target)) throw error
    })
  } finally {
    forget()
    await rm(dir, { recursive: true, force: true })
  }
}

async function releaseOf(
  series: string,
  suite: string,
  installed: string | undefined,
): Promise<ContainerdRelease> {
  if (installed?.startsWith(`${series}.`) === true)
    return { series, version: installed, binDir: undefined, skip: false }
  const binDir = join(cacheDir, suite)
  const missing = (why: string) => ({ series, version: undefined, binDir: undefined, skip: why })
  let version = await versionIn(binDir)
  if (version === undefined) {
    if (!mayFetch()) return missing(`containerd ${series} was not fetched`)
    try {
      await fetchPrograms(['containerd'], suite, binDir)
    } catch (error) {
      const why = /^E: .*/m.exec(String(error))?.[0] ?? String(error)
      return missing(installationFailed(`containerd ${series} can't be fetched: ${why}`))
    }
    version = await versionIn(binDir)
  }
  if (version === undefined)
    return missing(installationFailed(`containerd of Debian ${suite} does not run here`))
  return { series: version.split('.', 2).join('.'), version, binDir, skip: false }
}

/**
 * The containerd versions that Starling is tested with, oldest first. The installed version represents its series. The
 * others are downloaded once from Debian into the user's cache.
 */
export async function containerdReleases(): Promise<readonly ContainerdRelease[]> {
  const installed = await versionIn(undefined)
  const releases = await Promise.all(suites.map(([series, suite]) => releaseOf(series, suite, installed)))
  const series = installed?.split('.', 2).join('.')
  if (series !== undefined && !releases.some((release) => release.series === series))
    releases.push({ series, version: installed, binDir: undefined, skip: false })
  releases.sort((a, b) => compare(a.series, b.series))
  for (const { version } of releases) warnIfUnverified(version)
  return releases
}

type Programs = Pick<ContainerdRelease, 'binDir' | 'version'>
let newest: Promise<Programs> | undefined

/** The default for tests: the newest fetched release, unless the containerd on `PATH` is newer. */
export async function newestContainerd(): Promise<Programs> {
  newest ??= findNewest()
  const programs = await newest
  warnIfUnverified(programs.version)
  return programs
}

/** The containerd on `PATH`, which needs no download. */
export async function installedContainerd(): Promise<Programs> {
  return { binDir: undefined, version: await versionIn(undefined) }
}

async function findNewest(): Promise<Programs> {
  const installed = await installedContainerd()
  for (const [series, suite] of suites.toReversed()) {
    const release = await releaseOf(series, suite, installed.version)
    if (release.version === undefined) continue
    return compare(release.version, installed.version ?? '') > 0 ? release : installed
  }
  return installed
}
