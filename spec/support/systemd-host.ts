import { type ChildProcess, execFileSync, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { ClusterNetwork } from './cluster/network.ts'
import { eventually } from './eventually.ts'
import { endBy, type Outcome, onEarlyExit, runToEnd, startOwned } from './processes.ts'

/** A host that runs real systemd as the init process of its own namespaces. */
export interface SystemdHost extends AsyncDisposable {
  /** The directory of this machine that the host mounts as /usr/local. */
  readonly usrLocal: string
  /** Resolves a path of the running host for use from outside it. */
  pathOf(path: string): string
  /** Runs a command there as root; never throws for its exit code. */
  run(words: readonly string[], input?: string): Promise<Outcome>
  /** Runs a command there as root and returns its output. @throws Error with the end of the journal if it fails */
  type(...words: readonly string[]): Promise<string>
  /** Shuts the host down through systemd, and boots it again. */
  reboot(): Promise<void>
}

export interface HostPlace {
  readonly name: string
  /** The directory for the host's changes to the tree. */
  readonly dir: string
  /** The root file system from `findSystemdTree`. It is never modified. */
  readonly tree: string
  readonly network: ClusterNetwork
  readonly index: number
}

/** These units would change the kernel or the devices, which the host shares with this machine. */
const maskedUnits = [
  'systemd-sysctl.service',
  'systemd-modules-load.service',
  'systemd-binfmt.service',
  'systemd-random-seed.service',
  'systemd-firstboot.service',
  'getty.target',
  'timers.target',
]

/** Enters the host's control group, and then its namespaces. */
const enter = `echo $$ >"$1/cgroup.procs" && network=$2 && shift 2 &&
exec nsenter --net=/run/netns/$network unshare --mount --uts --ipc --pid --cgroup --fork --kill-child \\
  --propagation private sh -ec "$@"`

/** Assembles the root file system, prints the PID that it has on this machine, and becomes systemd. */
const init = `dir=$1 tree=$2
read -r id rest </proc/self/stat
mount -t overlay overlay -o lowerdir="$tree",upperdir="$dir/changes",workdir="$dir/work" "$dir/root"
cd "$dir/root"
mount --bind "$dir/local" usr/local
# An overlay cannot hold the overlays of containerd's snapshots.
mount --bind "$dir/containerd" var/lib/containerd
mount -t proc proc proc
mount --bind -o ro proc/sys proc/sys
mount -t sysfs -o ro sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
for name in null zero full random urandom tty; do : >dev/$name; mount --bind /dev/$name dev/$name; done
mkdir dev/pts dev/shm
mount -t devpts -o newinstance devpts dev/pts
ln -s pts/ptmx dev/ptmx
pivot_root . mnt
umount --lazy /mnt
echo $id
exec env -i container=other setpriv --bounding-set -sys_time,-sys_module,-sys_rawio /sbin/init`

function unifiedHierarchy(): string {
  const { stdout } = spawnSync('findmnt', ['--noheadings', '--first-only', '-t', 'cgroup2', '-o', 'TARGET'])
  return String(stdout ?? '').trim()
}

/** For the `skip` option of tests: `false`, or why systemd cannot run here. */
export function skipWithoutCgroup2(): string | false {
  return unifiedHierarchy() === '' ? 'needs a mounted cgroup2 file system' : false
}

/** A control group stays busy until the kernel has reaped its processes. */
const removeGroup = `for try in $(seq 50); do
  [ -d "$0" ] || exit 0
  find "$0" -depth -type d -exec rmdir {} + 2>/dev/null || sleep 0.1
done`

/** Boots a host and waits until systemd has started its services. */
export async function bootSystemdHost(place: HostPlace): Promise<SystemdHost> {
  const { name, dir, network, index } = place
  const namespace = network.commandFor(index, 'true', []).at(-2) ?? ''
  const group = join(unifiedHierarchy(), namespace)
  const units = 'changes/etc/systemd/system'
  for (const path of ['work', 'root', 'local', 'containerd', 'changes/var/lib/containerd', units])
    await mkdir(join(dir, path), { recursive: true })
  for (const unit of maskedUnits) await symlink('/dev/null', join(dir, units, unit))
  await writeFile(join(dir, 'changes/etc/hostname'), `${name}\n`)
  await writeFile(join(dir, 'changes/etc/resolv.conf'), 'nameserver 127.0.0.1\n')
  const releaseGroup = () => void execFileSync('sh', ['-c', removeGroup, group])
  const forget = onEarlyExit(releaseGroup)
  const env = { PATH: '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin', HOME: '/root' }
  let holder: ChildProcess
  let systemd = ''

  const run: SystemdHost['run'] = (words, input = '') =>
    runToEnd('nsenter', ['--target', systemd, '--all', '--', ...words], { env, input })

  async function boot(): Promise<void> {
    await mkdir(group)
    const logFile = join(dir, 'boot.log')
    const log = openSync(logFile, 'a')
    const words = ['-c', enter, 'enter', group, namespace, init, 'init', dir, place.tree]
    holder = startOwned('sh', words, { env, stdio: ['ignore', 'pipe', log] })
    closeSync(log)
    systemd = await new Promise<string>((resolve, reject) => {
      holder.stdout?.once('data', (id: Buffer) => resolve(id.toString().trim()))
      holder.once('exit', () => reject(new Error(`${name} did not boot: ${readFileSync(logFile, 'utf8')}`)))
    })
    const state = async () => (await run(['systemctl', 'is-system-running', '--wait'])).stdout
    await eventually(async () => /^(running|degraded)/.test(await state()), {
      timeoutMs: 60_000,
      what: `${name} has booted`,
    })
  }

  const host: SystemdHost = {
    usrLocal: join(dir, 'local'),
    pathOf: (path) => `/proc/${systemd}/root${path}`,
    run,
    async type(...words) {
      const { code, stdout, stderr } = await run(words)
      if (code === 0) return stdout
      const journal = await run(['journalctl', '--lines', '20', '--no-pager'])
      throw new Error(`${words.join(' ')} ended with ${code} on ${name}\n${stderr}${stdout}${journal.stdout}`)
    },
    async reboot() {
      const isOff = once(holder, 'exit', { signal: AbortSignal.timeout(60_000) })
      holder.ref()
      await run(['systemctl', 'poweroff'])
      await isOff
      releaseGroup()
      await boot()
    },
    async [Symbol.asyncDispose]() {
      await endBy(holder, 'SIGKILL')
      releaseGroup()
      forget()
    },
  }
  await boot()
  return host
}
