import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { chmod, mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ClusterNetwork } from './cluster/network.ts'
import { eventually } from './eventually.ts'
import { endBy, type Outcome, runToEnd, startOwned } from './processes.ts'

/** A mock systemctl that logs its calls and runs the unit's command line. */
const systemctl = `#!/bin/sh
echo "$*" >>/run/systemctl.log
start() {
  mkdir -p /run/starling
  command=$(sed -n 's/^ExecStart=//p' /etc/systemd/system/starling.service)
  setsid sh -c "exec $command" >/run/starling.log 2>&1 </dev/null &
  echo $! >/run/starling.pid
}
stop() {
  kill "$(cat /run/starling.pid)" 2>/dev/null
  # An orphan may stay a zombie for seconds.
  while grep -qs '^State:.[^Z]' "/proc/$(cat /run/starling.pid)/status"; do sleep 0.1; done
  rm -f /run/starling.pid
}
case "$*" in
  "enable --now starling") [ -e /run/starling.pid ] || start ;;
  "restart starling") stop; start ;;
  "disable --now starling") stop ;;
esac
`

/** Mounts a private overlay on /etc, and private /opt, /var/lib and /run directories. */
const enter = `
hostname "$2" && mount --make-rprivate / &&
mount -t overlay overlay -o lowerdir=/etc,upperdir="$1/etc",workdir="$1/work" /etc &&
mount --bind "$1/opt" /opt && mount --bind "$1/lib" /var/lib && mount --bind "$1/run" /run &&
echo ready && exec sleep infinity`

/** A machine with only containerd installed. It has its own network, /etc, /opt, /run and /var/lib. */
export interface PlainMachine extends AsyncDisposable {
  /** Runs a command there; never throws for its exit code. */
  run(file: string, args: readonly string[], input?: string): Promise<Outcome>
  /** Runs a command as root and returns its output. @throws Error if it fails */
  type(command: string, ...words: readonly string[]): Promise<string>
  /** The last lines of the node's log. */
  lastLines(): Promise<string>
  /** @param variables are added to containerd's environment only */
  startContainerd(variables?: Readonly<Record<string, string>>): Promise<void>
  /** The path at which the test reaches containerd's socket. */
  readonly containerdSocket: string
  /** A hash of the paths, modes and contents in /etc and /var/lib, except for containerd's data. */
  fingerprint(): Promise<string>
}

/**
 * @param program the directory of the built package, which is copied to /opt/starling
 * @param path the machine's `PATH`, which must include containerd
 */
export async function plainMachine(
  dir: string,
  network: ClusterNetwork,
  index: number,
  program: string,
  path = process.env.PATH,
): Promise<PlainMachine> {
  for (const name of ['etc', 'work', 'opt/starling', 'opt/node', 'lib', 'run/systemd/system'])
    await mkdir(join(dir, name), { recursive: true })
  // `ip netns exec` would hide the control groups, which runc needs.
  const namespace = network.commandFor(index, 'true', []).at(-2)
  const args = [`--net=/run/netns/${namespace}`, 'unshare', '--mount', '--uts']
  const words = ['sh', '-c', enter, 'enter', dir, `machine-${index}`]
  const holder = startOwned('nsenter', [...args, ...words], { stdio: ['ignore', 'pipe', 'inherit'] })
  await new Promise<void>((resolve, reject) => {
    holder.stdout?.once('data', () => resolve())
    holder.once('exit', () => reject(new Error('the machine did not start')))
  })
  const inside = ['--target', String(holder.pid), '--mount', '--uts', '--net', '--']
  const env = { ...process.env, PATH: `/opt/bin:${path}` }
  const run = (command: string, words: readonly string[], input?: string) =>
    runToEnd('nsenter', [...inside, command, ...words], { env, ...(input === undefined ? {} : { input }) })
  const lastLines = async () => (await run('tail', ['-n', '5', '/run/starling.log'])).stdout
  const type = async (command: string, ...words: readonly string[]) => {
    const { code, stdout, stderr } = await run(command, words)
    if (code === 0) return stdout
    throw new Error(
      `${command} ${words.join(' ')} ended with ${code}\n${stderr}${stdout}${await lastLines()}`,
    )
  }
  await mkdir(join(dir, 'opt', 'bin'))
  await writeFile(join(dir, 'opt', 'bin', 'systemctl'), systemctl)
  await writeFile(join(dir, 'opt', 'bin', 'journalctl'), '#!/bin/sh\nexec cat /run/starling.log\n')
  for (const name of ['systemctl', 'journalctl']) await chmod(join(dir, 'opt', 'bin', name), 0o755)
  execFileSync('cp', ['-r', `${program}/.`, join(dir, 'opt', 'starling')])
  execFileSync('cp', [process.execPath, join(dir, 'opt', 'node', 'node')])
  let containerd: ReturnType<typeof startOwned> | undefined
  return {
    run,
    type,
    lastLines,
    containerdSocket: join(dir, 'run/containerd/containerd.sock'),
    async startContainerd(variables) {
      containerd = startOwned('nsenter', [...inside, 'containerd', '--log-level', 'error'], {
        env: { ...env, ...variables },
        stdio: 'ignore',
      })
      await eventually(async () => (await run('ctr', ['version'])).code === 0, { timeoutMs: 30_000 })
    },
    async fingerprint() {
      const found = 'find etc var/lib -path var/lib/containerd -prune -o'
      const list = `cd / && ${found} -printf '%p %y %m %U:%G %l\\n' | sort; ${found} -type f -print0 | sort -z | xargs -0 sha256sum`
      return createHash('sha256')
        .update(await type('sh', '-c', list))
        .digest('hex')
    },
    async [Symbol.asyncDispose]() {
      await run('sh', ['-c', '[ -e /run/starling.pid ] && kill "$(cat /run/starling.pid)"'])
      if (containerd !== undefined) await endBy(containerd, 'SIGTERM')
      await endBy(holder, 'SIGKILL')
    },
  }
}
