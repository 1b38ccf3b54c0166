import { type ChildProcess, execFile, execFileSync } from 'node:child_process'
import { closeSync, openSync, statfsSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { probeSocket } from '../../lib/adapters/stores/containerd/probe.ts'
import { type ContainerdRelease, newestContainerd, releasePath } from './containerd-release.ts'
import { type CriOptions, containerdSettings } from './containerd-settings.ts'
import { openCri } from './cri/client.ts'
import { eventually } from './eventually.ts'
import { endBy, endOwned, startOwned } from './processes.ts'

const run = promisify(execFile)

export interface CancellablePull {
  /** Rejects if the pull fails or is cancelled. */
  readonly done: Promise<string>
  /** Kills the client and releases its leases, as a client that exits normally would. */
  cancel(): Promise<void>
}

/** A private containerd with its root, state and sockets in one directory. */
export interface TestContainerd {
  readonly socket: string
  readonly root: string
  /** Its config.toml, which it reads when it starts. */
  readonly configFile: string
  readonly contentPath: string
  /** Runs `ctr` against it, in namespace `k8s.io` unless `--namespace` is among the arguments; resolves to its output. */
  ctr(...args: readonly string[]): Promise<string>
  /** Runs a garbage collection, and waits for its end. */
  collect(): Promise<void>
  /** Lists the ids of the leases that have the prefix. */
  leases(prefix?: string): Promise<string[]>
  /** Deletes the leases whose id has the prefix, and collects their content. Their owners may release them concurrently. */
  releaseLeases(prefix?: string): Promise<void>
  /** `ctr images pull` through the hosts.toml files of `certsDir`. */
  pull(reference: string, ...args: readonly string[]): Promise<string>
  /** Starts a pull that can be cancelled, as when a pod is deleted. Cancelling discards its downloads. */
  startPull(reference: string): CancellablePull
  /** Id of the running process; undefined while it is stopped. */
  pid(): number | undefined
  /** Sends SIGSTOP, which stalls its downloads and applies backpressure to their senders. */
  pause(): void
  /** SIGCONT. */
  resume(): void
  /** Stops it with SIGTERM. */
  stop(): Promise<void>
  /** Stops it with SIGKILL. */
  kill(): Promise<void>
  /** Starts it again, after stopping it if it is running. */
  restart(): Promise<void>
}

/** Why tests with a real containerd must be skipped, or undefined if they can run. */
export function containerdAvailable(): string | undefined {
  if (process.platform !== 'linux') return 'containerd needs Linux'
  if (process.getuid?.() !== 0) return 'containerd needs root'
  for (const command of ['containerd', 'ctr']) {
    try {
      execFileSync(command, ['--version'], { stdio: 'ignore' })
    } catch {
      return `${command} is not installed`
    }
  }
  return undefined
}

/** Version of the default containerd as [major, minor]. */
export async function containerdVersion(): Promise<readonly [number, number]> {
  const [major = 0, minor = 0] = (await newestContainerd()).version?.split('.').map(Number) ?? []
  return [major, minor]
}

const overlayfsMagic = 0x794c7630

/** Overlayfs, unless the temporary directory is itself on overlayfs, as it is in a container. */
export function fastestSnapshotter(): 'native' | 'overlayfs' {
  return statfsSync(tmpdir()).type === overlayfsMagic ? 'native' : 'overlayfs'
}

const commandTimeoutMs = 120_000
/**
 * Starts a containerd that keeps all its files in `dir`, and waits until it responds. Keep `dir` short, because a
 * socket path is limited to about 100 characters.
 *
 * `certsDir` is the hosts.toml directory for `pull`, and `cri` enables the CRI plugin. `env` adds variables such as
 * `HTTPS_PROXY` for both containerd and `ctr`, because the version determines which of them contacts registries.
 */
export async function startContainerd(options: {
  dir: string
  certsDir?: string
  env?: Readonly<Record<string, string>>
  /** Wraps a command to run it in another network namespace. */
  inside?: (file: string, args: readonly string[]) => readonly [string, ...string[]]
  cri?: CriOptions
  /** Which containerd; default the newest available. */
  release?: Pick<ContainerdRelease, 'binDir' | 'version'>
  /** A command of `ctr`, such as a pull, that takes longer is killed. */
  pullTimeoutMs?: number
  /** `native` (the default) works on any file system, but copies all lower layers for each layer. */
  snapshotter?: 'native' | 'overlayfs'
}): Promise<TestContainerd> {
  const { dir, certsDir, inside = (file, args) => [file, ...args] as const } = options
  const { pullTimeoutMs = commandTimeoutMs, snapshotter = 'native' } = options
  const { binDir, version = '' } = options.release ?? (await newestContainerd())
  const program = (name: string) => (binDir === undefined ? name : join(binDir, name))
  const env = { ...process.env, PATH: releasePath({ binDir }), ...options.env }
  const root = join(dir, 'root')
  const socket = join(dir, 'containerd.sock')
  const configFile = join(dir, 'config.toml')
  const logFile = join(dir, 'containerd.log')
  await mkdir(dir, { recursive: true })
  await writeFile(
    configFile,
    containerdSettings({
      dir,
      root,
      socket,
      snapshotter,
      major: Number.parseInt(version, 10),
      cri: options.cri,
    }),
  )
  let child: ChildProcess | undefined

  const ctr = (...args: readonly string[]): Promise<string> => ctrUntil(undefined, args)

  const ctrUntil = async (signal: AbortSignal | undefined, args: readonly string[]): Promise<string> => {
    const namespace = args.some((arg) => arg === '-n' || arg.startsWith('--namespace'))
      ? []
      : ['--namespace', 'k8s.io']
    const [file, ...words] = inside(program('ctr'), ['--address', socket, ...namespace, ...args])
    const { stdout } = await run(file, words, {
      maxBuffer: 2 ** 26,
      timeout: pullTimeoutMs,
      env,
      killSignal: 'SIGKILL',
      ...(signal === undefined ? {} : { signal }),
    })
    return stdout
  }

  const launch = async (): Promise<void> => {
    const log = openSync(logFile, 'a')
    const [file, ...words] = inside(program('containerd'), ['--config', configFile, '--log-level', 'info'])
    const started = startOwned(file, words, {
      stdio: ['ignore', 'ignore', log],
      env,
    })
    closeSync(log)
    child = started
    started.on('exit', () => {
      if (child === started) child = undefined
    })
    try {
      await eventually(
        async () => {
          if (child === undefined) throw new Error('containerd ended at once')
          // Each start of ctr takes CPU time from containerd's own.
          await probeSocket(socket)
          await ctr('version')
          if (options.cri !== undefined) {
            // CRI rejects requests until it has recovered its state, which is after the other services respond.
            using cri = openCri(socket)
            await cri.images()
          }
          return true
        },
        { timeoutMs: 20_000, intervalMs: 50, what: 'containerd responds' },
      )
    } catch (error) {
      await end('SIGKILL')
      const tail = (await readFile(logFile, 'utf8').catch(() => '')).slice(-2000)
      throw new Error(`containerd did not start:\n${tail}`, { cause: error })
    }
  }

  const end = async (signal: 'SIGTERM' | 'SIGKILL'): Promise<void> => {
    if (child === undefined) return
    await (signal === 'SIGKILL' ? endBy(child, signal) : endOwned(child))
  }

  const pullWords = (reference: string, args: readonly string[]): string[] => {
    const hosts = certsDir === undefined ? [] : ['--hosts-dir', certsDir]
    return ['images', 'pull', ...hosts, '--snapshotter', snapshotter, ...args, reference]
  }

  async function leases(prefix = ''): Promise<string[]> {
    return (await ctr('leases', 'ls', '-q')).split('\n').filter((id) => id !== '' && id.startsWith(prefix))
  }

  async function releaseLeases(prefix?: string): Promise<void> {
    for (const id of await leases(prefix))
      await ctr('leases', 'rm', '--sync', id).catch((error: Error) => {
        if (!error.message.includes(`lease "${id}": not found`)) throw error
      })
  }

  await launch()
  return {
    socket,
    root,
    configFile,
    contentPath: join(root, 'io.containerd.content.v1.content'),
    ctr,
    async collect() {
      await ctr('leases', 'create', '--id', 'collect')
      await ctr('leases', 'rm', '--sync', 'collect')
    },
    leases,
    releaseLeases,
    pull: (reference, ...args) => ctrUntil(undefined, pullWords(reference, args)),
    startPull(reference) {
      const ended = new AbortController()
      const done = ctrUntil(ended.signal, pullWords(reference, []))
      const cancel = async (): Promise<void> => {
        ended.abort()
        await done.catch(() => {})
        await releaseLeases()
      }
      return { done, cancel }
    },
    pid: () => child?.pid,
    pause: () => void child?.kill('SIGSTOP'),
    resume: () => void child?.kill('SIGCONT'),
    stop: () => end('SIGTERM'),
    kill: () => end('SIGKILL'),
    async restart() {
      await end('SIGTERM')
      await launch()
    },
  }
}
