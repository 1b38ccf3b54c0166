import { execFile } from 'node:child_process'
import { open, readFile, statfs } from 'node:fs/promises'
import { availableParallelism, freemem, loadavg, release, totalmem, uptime } from 'node:os'
import { promisify } from 'node:util'
import type { NodeConfig } from '../../../base/core/config.ts'
import { withoutPassword } from '../../../base/core/secret-text.ts'
import { formatSize } from '../../../base/core/units.ts'
import { deploymentKind } from '../../../base/system/deployment-kind.ts'
import { version } from '../../../base/system/version.ts'
import { formatAge, formatFacts } from '../output.ts'
import { lastLines } from './collect.ts'

const maxLogSizeBytes = 4 * 1024 * 1024
const maxLogLines = 20_000
const run = promisify(execFile)

/** Describes the host's operating system, resources, proxies and services. */
export async function machineFacts(config: NodeConfig | undefined, signal: AbortSignal): Promise<string> {
  const os = await readFile('/etc/os-release', 'utf8').catch(() => '')
  const folders = ['/', config?.dataDir, config?.store.type === 'oci-layout' ? config.store.path : undefined]
  const disks = await Promise.all(
    ['/var/lib/containerd', ...folders].flatMap((path) => path ?? []).map(diskSpace),
  )
  return formatFacts([
    ['starling', version],
    ['node.js', `${process.version}, ${process.arch}, ${process.execPath}`],
    ['system', `${/^PRETTY_NAME="?([^"\n]*)/m.exec(os)?.[1] ?? 'unknown'}, Linux ${release()}`],
    ['time', new Date().toISOString()],
    ['uptime', formatAge(uptime() * 1000)],
    [
      'cpus',
      `${availableParallelism()}, load ${loadavg()
        .map((load) => load.toFixed(1))
        .join(' ')}`,
    ],
    ['memory', `${formatSize(freemem())} free of ${formatSize(totalmem())}`],
    ['memory limit', limitText(process.constrainedMemory())],
    ['disk', disks.flat()],
    ['proxies', proxiesIn(process.env)],
    ['services', await serviceFacts(signal)],
  ])
}

/** An unlimited cgroup reports a limit larger than the physical memory. */
function limitText(sizeBytes: number): string {
  return sizeBytes > 0 && sizeBytes <= totalmem() ? formatSize(sizeBytes) : 'none'
}

async function diskSpace(path: string): Promise<string[]> {
  try {
    const { bavail, blocks, frsize, ffree } = await statfs(path)
    return [
      `${path}: ${formatSize(bavail * frsize)} free of ${formatSize(blocks * frsize)}, ${ffree} inodes free`,
    ]
  } catch {
    return []
  }
}

function proxiesIn(variables: NodeJS.ProcessEnv): string[] {
  const found = Object.entries(variables).filter(([name]) => /^(?:https?|all|no)_proxy$/i.test(name))
  if (found.length === 0) return ['none']
  return found.map(([name, value = '']) => `${name}=${value.split(',').map(withoutPassword).join(',')}`)
}

async function serviceFacts(signal: AbortSignal): Promise<string[]> {
  const wanted = 'Id,ActiveState,SubState,Result,NRestarts,ActiveEnterTimestamp,MemoryCurrent'
  const args = ['show', 'starling', 'containerd', 'k3s', 'k3s-agent', 'rke2-server', 'rke2-agent']
  try {
    const { stdout } = await run('systemctl', [...args, `--property=LoadState,${wanted}`], { signal })
    const services = stdout.trim().split('\n\n')
    const known = services.filter((text) => !text.includes('LoadState=not-found'))
    return known.map((text) => text.replaceAll('LoadState=loaded\n', '').replaceAll('\n', ' '))
  } catch {
    return ['cannot query systemd']
  }
}

/** Returns the tail of the service's journal. @throws Error if the journal is unavailable or empty */
export async function journalText(signal: AbortSignal): Promise<string> {
  if (deploymentKind() === 'pod')
    throw new Error('a pod cannot read its own log; use kubectl starling support-bundle')
  const args = ['--unit', 'starling', '--output', 'cat', '--no-pager', '--lines', String(maxLogLines)]
  const options = { signal, maxBuffer: 64 * 1024 * 1024 }
  const { stdout } = await run('journalctl', args, options).catch((error: unknown) => {
    const detail = (error as { stderr?: string }).stderr?.trim().split('\n').at(-1) ?? ''
    throw new Error(`journalctl failed${detail === '' ? '' : ` (${detail})`}; specify a log file with --log`)
  })
  if (stdout.trim() === '' || stdout.startsWith('-- No entries --')) {
    throw new Error('the journal has no entries for the starling unit; specify a log file with --log')
  }
  return lastLines(stdout, maxLogSizeBytes)
}

/** Returns the tail of a log file, or of standard input for `-`. @throws Error if the file cannot be read */
export async function logFileText(path: string): Promise<string> {
  if (path === '-') return standardInputText()
  await using file = await open(path)
  const { size } = await file.stat()
  const length = Math.min(size, maxLogSizeBytes)
  const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, size - length)
  const text = buffer.toString('utf8', 0, bytesRead)
  return size === length ? text : lastLines(text, text.length - 1)
}

async function standardInputText(): Promise<string> {
  let text = ''
  for await (const chunk of process.stdin.setEncoding('utf8')) text = lastLines(text + chunk, maxLogSizeBytes)
  return text
}
