/**
 * `npm run executable [-- DIRECTORY]` builds the kubectl plugin for this machine as one file, by default in release/, and packs it.
 *
 * The executable is a Node.js with the built package as its virtual file system, so it runs the same code as the package, and
 * installs the same program.
 */
import { createWriteStream } from 'node:fs'
import { mkdir, mkdtempDisposable, readdir, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { createGzip } from 'node:zlib'
import { Command } from 'commander'
import { pack } from 'tar-stream'
import { fetchNode } from '../spec/support/node-versions.ts'
import { runOrFail } from '../spec/support/processes.ts'
import { projectDir } from './project.ts'

export interface Platform {
  readonly os: 'linux' | 'darwin'
  /** As Kubernetes names it. */
  readonly arch: 'amd64' | 'arm64'
  /** The latest Node.js 26 that npm has for this platform. */
  readonly node: string
  /** A release may lack this executable. */
  readonly isOptional?: true
}

export const platforms: readonly Platform[] = [
  { os: 'linux', arch: 'amd64', node: '26.15.1' },
  { os: 'linux', arch: 'arm64', node: '26.15.1' },
  // Node.js does not test its executables there, and some have crashed: https://github.com/nodejs/node/issues/65479
  { os: 'darwin', arch: 'amd64', node: '26.10.0', isOptional: true },
  { os: 'darwin', arch: 'arm64', node: '26.15.0' },
]

export const executableName = 'kubectl-starling'
const entry = `bin/${executableName}.js`
/** The files of the package that the plugin or the nodes read. */
const neededFile = /^(?:package\.json|LICENSE|THIRD-PARTY\.txt|(?:bin|lib|deploy\/helm)\/.*(?<!\.map|\.ts))$/

export const archiveName = ({ os, arch }: Platform) => `${executableName}-${os}-${arch}.tar.gz`
const nodeArch = ({ arch }: Platform) => (arch === 'amd64' ? 'x64' : arch)
export const isHost = (platform: Platform) =>
  platform.os === process.platform && nodeArch(platform) === process.arch
/** macOS on arm64 starts only signed executables. Embedding the package removes Node.js's signature, and only a Mac has `codesign`. */
export const staysUnsigned = ({ os }: Platform) => os === 'darwin' && process.platform !== 'darwin'

/** @throws Error if this machine has no executable */
export function hostPlatform(): Platform {
  const platform = platforms.find(isHost)
  if (platform === undefined)
    throw new Error(`there is no executable for ${process.platform}-${process.arch}`)
  return platform
}

/**
 * Builds the executable `output`. If it is for this machine, it must also start.
 * @param dist the built package
 * @throws Error with the output of the failing program
 */
export async function buildExecutable(dist: string, platform: Platform, output: string): Promise<void> {
  await using work = await mkdtempDisposable(join(tmpdir(), 'starling-executable-'))
  const assets = (await readdir(dist, { recursive: true, withFileTypes: true }))
    .flatMap((file) => (file.isFile() ? relative(dist, join(file.parentPath, file.name)) : []))
    .filter((path) => neededFile.test(path))
    .sort()
  const [shebang = ''] = (await readFile(join(dist, entry), 'utf8')).split('\n', 1)
  const config = {
    // The main script is placed at the root of the virtual file system.
    main: 'main.js',
    mainFormat: 'module',
    useVfs: true,
    assets: Object.fromEntries(assets.map((path) => [path, resolve(dist, path)])),
    execArgv: shebang.split(' ').filter((word) => word.startsWith('--')),
    // The user's NODE_OPTIONS are meant for other programs.
    execArgvExtension: 'none',
    disableExperimentalSEAWarning: true,
    executable: await fetchNode(nodeArch(platform), platform.node, platform.os),
    output: resolve(output),
  }
  await writeFile(join(work.path, config.main), `import './${entry}'\n`)
  await writeFile(join(work.path, 'config.json'), JSON.stringify(config))
  // Only the same version of Node.js writes the embedded data in the format that the executable reads.
  const builder = await fetchNode(process.arch, platform.node, process.platform)
  await runOrFail(builder, ['--build-sea', 'config.json'], { cwd: work.path, timeoutMs: 300_000 })
  if (platform.os === 'darwin' && !staysUnsigned(platform)) {
    await runOrFail('codesign', ['--force', '--sign', '-', config.output])
    await runOrFail('codesign', ['--verify', '--strict', config.output])
  }
  if (isHost(platform)) await runOrFail(config.output, ['install', '--help'])
}

/** Builds an executable, and writes its archive with the licences to the directory `out`. */
export async function packExecutable(dist: string, platform: Platform, out: string): Promise<void> {
  await using work = await mkdtempDisposable(join(tmpdir(), 'starling-executable-'))
  const executable = join(work.path, executableName)
  await buildExecutable(dist, platform, executable)
  const node = await fetchNode(nodeArch(platform), platform.node, platform.os)
  const files = [
    [executableName, 0o755, executable],
    ['LICENSE', 0o644, join(dist, 'LICENSE')],
    ['LICENSE-nodejs', 0o644, join(dirname(node), 'LICENSE')],
    ['THIRD-PARTY.txt', 0o644, join(dist, 'THIRD-PARTY.txt')],
  ] as const
  const archive = pack()
  for (const [name, mode, path] of files) archive.entry({ name, mode }, await readFile(path))
  archive.finalize()
  await pipeline(archive, createGzip(), createWriteStream(join(out, archiveName(platform))))
}

if (import.meta.main) {
  const { args } = new Command('npm run executable --')
    .description('Build the kubectl plugin for this machine as one file, and pack it')
    .argument('[directory]', 'where to write it (default: release)')
    .parse()
  const { buildPackage } = await import('./build.ts')
  const out = resolve(args[0] ?? join(projectDir, 'release'))
  await using dist = await mkdtempDisposable(join(tmpdir(), 'starling-build-'))
  await buildPackage(dist.path, true)
  await mkdir(out, { recursive: true })
  await packExecutable(dist.path, hostPlatform(), out)
  process.stdout.write(`Built ${join(out, archiveName(hostPlatform()))}\n`)
}
