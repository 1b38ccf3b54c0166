import { closeSync, existsSync, openSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { skipWithoutNamespaces } from './cluster/namespaces.ts'
import type { ClusterNetwork } from './cluster/network.ts'
import { containerdAvailable, type TestContainerd } from './containerd.ts'
import { fetchPrograms, releasePath } from './containerd-release.ts'
import { eventually } from './eventually.ts'
import { endOwned, runOrFail, startOwned } from './processes.ts'
import { skipWithout } from './requirements.ts'
import { installationFailed, mayFetch, testCache } from './test-cache.ts'

const binDir = testCache('docker')

/** Downloads Debian's Docker into the user's cache once. For the `skip` option of tests. */
export async function skipWithoutDocker(): Promise<string | false> {
  const missing = containerdAvailable() || skipWithoutNamespaces() || skipWithout('unshare', 'runc')
  if (missing !== false || existsSync(binDir)) return missing
  if (!mayFetch()) return 'Docker was not fetched'
  return fetchPrograms(['docker.io', 'docker-cli', 'docker-buildx'], 'sid', binDir).then(
    () => false,
    (error: unknown) => installationFailed(`Docker can't be fetched: ${String(error)}`),
  )
}

/**
 * Makes each node of a namespace network a separate host, whose `/etc` and `/run` are in `rootOf(index)`. Docker has fixed paths in
 * both. Kernel settings are read-only, because Docker would change those of this machine.
 */
export function withOwnFiles(network: ClusterNetwork, rootOf: (index: number) => string): ClusterNetwork {
  const script = [
    'set -e',
    'mkdir -p "$0/etc/docker" "$0/run"',
    'mount --bind -o ro /proc/sys /proc/sys',
    // Docker does not start without a cgroup file system, which `ip netns exec` hides.
    'mount -t cgroup2 -o ro none /sys/fs/cgroup',
    'mount -n --bind "$0/run" /run',
    'mount -n --bind "$0/etc" /etc',
    'exec "$@"',
  ].join('\n')
  return {
    ...network,
    commandFor: (index, file, args) =>
      network.commandFor(index, 'unshare', [
        '--mount',
        '--cgroup',
        'sh',
        '-c',
        script,
        rootOf(index),
        file,
        ...args,
      ]),
  }
}

/** A private Docker daemon with the containerd image store. It builds and transfers images, but runs no containers. */
export interface TestDocker extends AsyncDisposable {
  /** Runs the `docker` command against it, and resolves to the output. */
  run(args: readonly string[], input?: string, variables?: Readonly<Record<string, string>>): Promise<string>
}

export interface DockerOptions {
  /** The directory for its socket, data and log. */
  readonly dir: string
  /** Stores the images, in the namespace `moby`. */
  readonly containerd: TestContainerd
  /** A network from `withOwnFiles`, and the host in it. */
  readonly network: ClusterNetwork
  readonly index: number
  readonly flags?: readonly string[]
  /** Additional variables for the daemon and the client, such as `HTTPS_PROXY`. */
  readonly env?: Readonly<Record<string, string>>
}

export async function startDocker(options: DockerOptions): Promise<TestDocker> {
  const { dir, containerd, network, index, flags = [] } = options
  const host = `unix://${join(dir, 'docker.sock')}`
  const env = {
    PATH: releasePath({ binDir }),
    HOME: dir,
    DOCKER_CONFIG: dir,
    DOCKER_HOST: host,
    ...options.env,
  }
  await mkdir(dir, { recursive: true })
  await writeFile(join(dir, 'config.json'), JSON.stringify({ cliPluginsExtraDirs: [binDir] }))
  const [file, ...words] = network.commandFor(index, join(binDir, 'dockerd'), [
    `--host=${host}`,
    `--data-root=${join(dir, 'data')}`,
    `--containerd=${containerd.socket}`,
    '--feature=containerd-snapshotter=true',
    '--storage-driver=native',
    '--bridge=none',
    '--iptables=false',
    '--ip6tables=false',
    '--ip-forward=false',
    ...flags,
  ])
  const logFile = join(dir, 'docker.log')
  const log = openSync(logFile, 'a')
  const daemon = startOwned(file, words, { stdio: ['ignore', log, log], env })
  closeSync(log)
  const run: TestDocker['run'] = async (args, input = '', variables = {}) => {
    const [client, ...rest] = network.commandFor(index, join(binDir, 'docker'), args)
    return (await runOrFail(client, rest, { env: { ...env, ...variables }, input })).stdout
  }
  try {
    await eventually(() => run(['version']), { what: 'Docker responds', timeoutMs: 40_000, intervalMs: 250 })
  } catch (error) {
    await endOwned(daemon)
    throw new Error(`Docker did not start:\n${(await readFile(logFile, 'utf8')).slice(-2000)}`, {
      cause: error,
    })
  }
  return { run, [Symbol.asyncDispose]: () => endOwned(daemon) }
}
