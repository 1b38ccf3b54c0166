import { execFile } from 'node:child_process'
import { createHash } from 'node:crypto'
import { existsSync } from 'node:fs'
import { lstat, mkdir, readFile, realpath } from 'node:fs/promises'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import { ignoreErrors, StarlingError, succeeds, systemErrorCode } from '../../base/core/errors.ts'
import { packageFileUrl } from '../../base/system/program-files.ts'
import { replaceFile } from '../../base/system/replace-file.ts'
import { bindError } from '../../base/system/socket-probes.ts'
import { type Distribution, type MachineFacts, type PlannedFile, type Program, ports } from './plan.ts'

const rancher = [
  ['k3s', '/var/lib/rancher/k3s/agent', '/etc/rancher/k3s/registries.yaml'],
  ['rke2', '/var/lib/rancher/rke2/agent', '/etc/rancher/rke2/registries.yaml'],
] as const

/** @throws StarlingError USAGE */
export function mustBeRoot(): void {
  if (process.getuid?.() === 0) return
  throw new StarlingError(
    'USAGE',
    'root privileges are required to change services and system configuration',
    {
      hint: 'run it as root',
    },
  )
}

/**
 * Detects the Kubernetes distribution and the ports in use, without changing the host.
 * @param ownPorts ports of an existing Starling installation, which do not count as conflicts
 */
export async function readMachine(ownPorts: ReadonlySet<number>): Promise<MachineFacts> {
  const all = Object.values(ports).flat()
  const errors = await Promise.all(all.map((port) => !ownPorts.has(port) && bindError({ port }, 'TCP')))
  const takenPorts = new Set(all.filter((_, index) => errors[index] === 'EADDRINUSE'))
  return { ...(await readDistribution()), takenPorts }
}

async function readDistribution(): Promise<Omit<MachineFacts, 'takenPorts'>> {
  for (const [distribution, folder, file] of rancher) {
    if (existsSync(folder)) return { distribution, registriesFile: existsSync(file) ? file : undefined }
  }
  return { distribution: 'plain', registriesFile: undefined }
}

/**
 * Returns the paths of the running Node.js and script.
 * @throws StarlingError USAGE if a service could not access them
 */
export async function runningProgram(): Promise<Program> {
  const program = { node: await realpath(process.execPath), main: await realpath(process.argv[1] ?? '') }
  for (const path of Object.values(program)) {
    if (!/^\/(?:home|root|run\/user|tmp)\//.test(path)) continue
    throw new StarlingError(
      'USAGE',
      `a service cannot run ${path} because it is in a home or temporary directory`,
      {
        hint: 'install the package under /opt or /usr/local, and run starling install from there',
      },
    )
  }
  return program
}

export function readUnitTemplate(): Promise<string> {
  return readFile(new URL('deploy/starling.service', packageFileUrl), 'utf8')
}

/** `ours` means that an earlier installation wrote the file and it has not been edited since. */
export type FileState = 'absent' | 'same' | 'ours' | 'other'

export const checksum = (text: string) => createHash('sha256').update(text).digest('hex')

/** @param written the checksum that an earlier installation recorded for this file */
export async function stateOf({ path, text }: PlannedFile, written: string | undefined): Promise<FileState> {
  const found = await readFile(path, 'utf8').catch((error: unknown) => {
    if (systemErrorCode(error) === 'ENOENT') return undefined
    throw fileError(path, error)
  })
  if (found === undefined) return 'absent'
  if (found === text) return 'same'
  return checksum(found) === written ? 'ours' : 'other'
}

/** Returns the missing parent directories of a path, outermost first. */
export async function missingFolders(path: string): Promise<string[]> {
  const missing: string[] = []
  for (let dir = dirname(path); (await lstat(dir).catch(() => undefined)) === undefined; dir = dirname(dir))
    missing.unshift(dir)
  return missing
}

export async function writePlanned({ path, text, mode }: PlannedFile): Promise<void> {
  try {
    await mkdir(dirname(path), { recursive: true })
    await replaceFile(path, text, mode)
  } catch (error) {
    throw fileError(path, error)
  }
}

function fileError(path: string, cause: unknown): StarlingError {
  const code = systemErrorCode(cause) ?? String(cause)
  const hint =
    code === 'EACCES' || code === 'EPERM' ? 'run it as root' : 'check the path and the free disk space'
  return new StarlingError('USAGE', `cannot access the file (${code})`, {
    hint,
    position: { file: path },
    cause,
  })
}

const run = promisify(execFile)

/** Whether the host was booted with systemd. */
export function hasSystemd(): boolean {
  return existsSync('/run/systemd/system')
}

/** @throws StarlingError USAGE with the last line of systemctl's error output */
export async function systemctl(...args: string[]): Promise<void> {
  try {
    await run('systemctl', args, { timeout: 120_000 })
  } catch (cause) {
    const detail = (cause as { stderr?: string }).stderr?.trim().split('\n').at(-1) ?? String(cause)
    throw new StarlingError('USAGE', `systemctl ${args.join(' ')} failed: ${detail}`, {
      hint: 'see journalctl -u starling -n 20 for details',
      cause,
    })
  }
}

/** The systemd services that may run containerd. K3s and RKE2 have one for servers and one for agents. */
const containerdServices: Readonly<Record<Distribution, readonly string[]>> = {
  plain: ['containerd'],
  k3s: ['k3s', 'k3s-agent'],
  rke2: ['rke2-server', 'rke2-agent'],
}

/** Returns the active systemd service that runs containerd, if there is one. */
export async function containerdService(): Promise<string | undefined> {
  const { distribution } = await readDistribution()
  for (const name of containerdServices[distribution])
    if (await succeeds(systemctl('is-active', name))) return name
  return undefined
}

/** Stops and disables the service. An interrupted installation may have no unit yet. */
export async function removeService(): Promise<void> {
  if (!(await succeeds(systemctl('cat', 'starling')))) return
  await systemctl('disable', '--now', 'starling')
  // systemd would keep listing a service that had failed.
  await succeeds(systemctl('reset-failed', 'starling'))
}

/** Returns the fatal error that the service logged since `fromMs` (wall clock), if any. */
export async function readFatalReason(fromMs: number): Promise<string | undefined> {
  const args = ['--unit', 'starling', '--output', 'cat', '--lines', '50', '--no-pager']
  const { stdout } = await run('journalctl', args, { timeout: 10_000 }).catch(() => ({ stdout: '' }))
  return fatalReason(stdout, fromMs)
}

/** Returns the reason in the last fatal log entry, unless that entry is older than `fromMs`. */
export function fatalReason(journal: string, fromMs: number): string | undefined {
  for (const line of journal.split('\n').toReversed()) {
    // The journal also contains plain-text lines from systemd.
    const { fatal, time, reason } = ignoreErrors(() => JSON.parse(line)) ?? {}
    if (fatal === true) return Date.parse(time) >= fromMs ? reason : undefined
  }
  return undefined
}
