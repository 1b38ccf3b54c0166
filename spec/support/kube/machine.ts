import { spawnSync } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { stringify } from 'yaml'
import type { CuttableNetwork } from '../cluster/network.ts'
import { releasePath } from '../containerd-release.ts'
import { openCri } from '../cri/client.ts'
import { eventually } from '../eventually.ts'
import { endBy, type Outcome, onEarlyExit, runToEnd, startOwned } from '../processes.ts'
import { containerdConfig } from './containerd-config.ts'
import type { Layout } from './layouts.ts'

/** A Kubernetes machine with its own containerd, kubelet, directories, processes and control groups. */
export interface KubeMachine extends AsyncDisposable {
  readonly name: string
  readonly address: string
  /** Runs a command there; never throws for its exit code. */
  run(file: string, args: readonly string[], input?: string): Promise<Outcome>
  /** The command line that runs its further arguments there, while the machine is on. */
  entry(): readonly string[]
  /** Runs a command as root and returns its output. @throws Error if it fails */
  type(command: string, ...words: readonly string[]): Promise<string>
  /** Pulls an image as its kubelet does; returns its id. @throws the error of gRPC */
  pull(reference: string): Promise<string>
  /** Imports the images of an archive into its containerd. */
  importImages(archive: string): Promise<void>
  /** Stops a service, which restarts automatically, and waits until containerd responds. */
  restart(service: 'containerd' | 'kubelet' | 'k0s'): Promise<void>
  /** Simulates a power loss: all processes are killed and the link goes down. */
  halt(): Promise<void>
  /** Powers the machine on and waits for its containerd. */
  boot(): Promise<void>
  /** Starts the kubelet, which registers the Node. After later boots it starts automatically. */
  enableKubelet(): Promise<void>
}

/** What the kubelet sets when it registers its Node. */
export interface Registration {
  readonly zone: string
  readonly taints?: readonly { readonly key: string; readonly effect: string }[]
  /** Further fields of the kubelet's configuration. */
  readonly kubeletSettings?: object
}

export interface MachinePlace extends Registration {
  readonly layout: Layout
  readonly name: string
  readonly dir: string
  readonly network: CuttableNetwork
  readonly index: number
  readonly kubelet: string
  readonly kubeconfig: string
  readonly sandboxImage: string
  /** The CA that its containerd trusts. */
  readonly caFile: string
}

const controllers = ['cpu', 'cpuacct', 'cpuset', 'memory', 'devices', 'freezer', 'blkio', 'pids', 'systemd']

/** A kubelet sets these for the whole host, so they are masked with files that hold the expected values. */
const kernelParameters = {
  'vm/overcommit_memory': 1,
  'vm/panic_on_oom': 0,
  'kernel/panic': 10,
  'kernel/panic_on_oops': 1,
  'kernel/keys/root_maxkeys': 1_000_000,
  'kernel/keys/root_maxbytes': 25_000_000,
}

/** Enters the machine's control groups, and then its namespaces. */
const enter = `group=$1 network=$2 machine=$3; shift 3
for c in ${controllers.join(' ')}; do mkdir -p /sys/fs/cgroup/$c/$group; done
for f in cpuset.cpus cpuset.mems; do cat /sys/fs/cgroup/cpuset/$f >/sys/fs/cgroup/cpuset/$group/$f; done
for c in ${controllers.join(' ')}; do echo $$ >/sys/fs/cgroup/$c/$group/cgroup.procs; done
exec nsenter --net=/run/netns/$network unshare --mount --uts --ipc --pid --cgroup --fork --kill-child \\
  --propagation private sh -c "$machine" machine "$@"`

/** The machine's init process. It prints its host PID and restarts the services when they exit. */
const machine = `dir=$1 name=$2 kubelet=$3 address=$4 zone=$5 startContainerd=$6 cloudProvider=$7
read -r id rest </proc/self/stat
mount -t proc proc /proc && mount -t tmpfs tmpfs /run && mkdir -p /run/lock /run/parameters || exit 1
mount -t overlay overlay -o lowerdir=/etc,upperdir="$dir/etc",workdir="$dir/work" /etc || exit 1
mount --bind "$dir/lib" /var/lib && mount --bind "$dir/log" /var/log || exit 1
mount -t tmpfs -o mode=755 tmpfs /sys/fs/cgroup
for c in ${controllers.join(' ')}; do
  options=$c; [ $c != systemd ] || options=none,name=systemd
  mkdir /sys/fs/cgroup/$c && mount -t cgroup -o $options cgroup /sys/fs/cgroup/$c || exit 1
done
while read -r parameter value; do
  file=/run/parameters/$(basename $parameter); echo $value >$file; mount --bind $file /proc/sys/$parameter || exit 1
done <<END
${Object.entries(kernelParameters)
  .map((pair) => pair.join(' '))
  .join('\n')}
END
mount --make-rshared / && hostname "$name" || exit 1
keep() {
  service=$1; shift
  while :; do "$@" >>/var/log/$service.log 2>&1 & echo $! >/run/$service.pid; wait $!; sleep 0.2; done
}
eval "$startContainerd"
echo $id
until [ -e /var/lib/kubelet-enabled ]; do sleep 0.1; done
keep kubelet "$kubelet" --config=/etc/kubernetes/kubelet.yaml --kubeconfig=/etc/kubernetes/kubelet.conf \\
  --hostname-override="$name" --node-ip="$address" --node-labels=topology.kubernetes.io/zone="$zone" \\
  --cloud-provider="$cloudProvider" &
while :; do wait; sleep 1; done`

const removeGroups = (group: string) => `for c in ${controllers.join(' ')}; do
  for try in $(seq 50); do
    [ -d /sys/fs/cgroup/$c/${group} ] || break
    find /sys/fs/cgroup/$c/${group} -depth -type d -exec rmdir {} + 2>/dev/null || sleep 0.1
  done
done`

/** Gives pods an address inside their machine. There are no routes between the pods of different machines. */
const podNetwork = {
  cniVersion: '0.4.0',
  name: 'pods',
  plugins: [{ type: 'ptp', ipam: { type: 'host-local', subnet: '10.251.0.0/24' } }],
}

/** The kubelet's settings for a host with cgroup v1, whose disk and memory the machines share. */
export const sharedHostSettings = {
  cgroupDriver: 'cgroupfs',
  failSwapOn: false,
  failCgroupV1: false,
  makeIPTablesUtilChains: false,
  evictionHard: { 'memory.available': '100Mi', 'nodefs.available': '1%', 'imagefs.available': '1%' },
  imageGCHighThresholdPercent: 100,
  imageGCLowThresholdPercent: 99,
}

const kubeletConfig = (dnsServer: string, socket: string) => ({
  apiVersion: 'kubelet.config.k8s.io/v1beta1',
  kind: 'KubeletConfiguration',
  authentication: { anonymous: { enabled: true }, webhook: { enabled: false } },
  authorization: { mode: 'AlwaysAllow' },
  ...sharedHostSettings,
  clusterDNS: [dnsServer],
  clusterDomain: 'cluster.local',
  containerRuntimeEndpoint: `unix://${socket}`,
  volumePluginDir: '/var/lib/kubelet/volume-plugins',
  // The default from 1.35: a pod without the secret cannot use an image that another pod pulled.
  featureGates: { KubeletEnsureSecretPulledImages: true },
  // How soon pods see a changed Secret: a minute by default.
  syncFrequency: '2s',
})

/** Where a machine's directory has a path. The machine mounts `lib` and `log` below /var, and lays `etc` over /etc. */
export const storedPath = (path: string): string => path.replace(/^\/(var\/)?/, '')

async function writeFiles(place: MachinePlace): Promise<void> {
  const { dir, network, layout } = place
  for (const name of ['work', 'lib', 'log']) await mkdir(join(dir, name), { recursive: true })
  const write = async (path: string, text: string) => {
    await mkdir(dirname(join(dir, path)), { recursive: true })
    await writeFile(join(dir, path), text, { mode: 0o600 })
  }
  await write('etc/cni/net.d/00-pods.conflist', JSON.stringify(podNetwork))
  await write('etc/resolv.conf', `nameserver ${network.hostAddress}\n`)
  if (layout.ownFiles !== undefined) {
    for (const [name, text] of Object.entries(layout.ownFiles)) await write(`etc/${name}`, text)
    return
  }
  const configDir = storedPath(layout.configDir)
  await mkdir(join(dir, configDir, 'certs.d'), { recursive: true })
  await write(
    `${configDir}/${layout.configName ?? 'config.toml'}`,
    containerdConfig(layout, place.sandboxImage),
  )
  const settings = {
    ...kubeletConfig(network.hostAddress, layout.socket),
    registerWithTaints: place.taints,
    ...place.kubeletSettings,
  }
  await write('etc/kubernetes/kubelet.yaml', stringify(settings))
  await write('etc/kubernetes/kubelet.conf', await readFile(place.kubeconfig, 'utf8'))
}

/** Creates a machine that is powered off. Needs cgroup v1. */
export async function kubeMachine(place: MachinePlace): Promise<KubeMachine> {
  const { name, dir, network, index, layout } = place
  const address = network.addressOf(index)
  const namespace = network.commandFor(index, 'true', []).at(-2) ?? ''
  const group = `${namespace}-${name}`
  const env = {
    PATH: releasePath({ binDir: layout.binDir }),
    HOME: '/root',
    GOGC: process.env.GOGC,
    SSL_CERT_FILE: place.caFile,
    CONTAINERD_ADDRESS: layout.socket,
  }
  const forget = onEarlyExit(() => spawnSync('sh', ['-c', removeGroups(group)]))
  let holder: ReturnType<typeof startOwned> | undefined
  let firstProcess = ''
  await writeFiles(place)

  const all = ['--mount', '--uts', '--ipc', '--net', '--pid', '--cgroup', '--root', '--wd']
  const run: KubeMachine['run'] = (file, args, input) => {
    const options = { env, ...(input === undefined ? {} : { input }) }
    return runToEnd('nsenter', ['--target', firstProcess, ...all, file, ...args], options)
  }
  const type: KubeMachine['type'] = async (command, ...words) => {
    const { code, stdout, stderr } = await run(command, words)
    if (code === 0) return stdout
    throw new Error(`${command} ${words.join(' ')} ended with ${code} on ${name}\n${stderr}${stdout}`)
  }
  const openOwnCri = () => openCri(`/proc/${firstProcess}/root${layout.socket}`)
  const containerdAnswers = () =>
    eventually(
      async () => {
        if ((await run('ctr', ['version'])).code !== 0) return false
        // CRI becomes available slightly later.
        using cri = openOwnCri()
        return (await cri.images()) !== undefined
      },
      { timeoutMs: 60_000, what: `containerd of ${name} answers` },
    )
  return {
    name,
    address,
    run,
    entry: () => ['nsenter', '--target', firstProcess, ...all],
    type,
    async pull(reference) {
      using cri = openOwnCri()
      return await cri.pull(reference)
    },
    importImages: async (archive) => void (await type('ctr', '-n', 'k8s.io', 'images', 'import', archive)),
    async restart(service) {
      await type(
        'sh',
        '-c',
        `p=$(cat /run/${service}.pid); kill $p; while kill -0 $p; do sleep 0.1; done 2>&-`,
      )
      await containerdAnswers()
    },
    enableKubelet: () => writeFile(join(dir, 'lib', 'kubelet-enabled'), ''),
    async halt() {
      if (holder === undefined) return
      await network.setLink(index, false)
      await endBy(holder, 'SIGKILL')
      holder = undefined
      // Each leftover control group of a container would delay every start of the kubelet by six seconds.
      await runToEnd('sh', ['-c', removeGroups(group)])
    },
    async boot() {
      await network.setLink(index, true)
      const log = openSync(join(dir, 'log', 'boot.log'), 'a')
      const words = [group, namespace, machine, dir, name, place.kubelet, address, place.zone, layout.start]
      words.push(layout.cloudProvider ?? '')
      const started = startOwned('sh', ['-c', enter, 'enter', ...words], {
        env,
        stdio: ['ignore', 'pipe', log],
      })
      closeSync(log)
      holder = started
      firstProcess = await new Promise<string>((resolve, reject) => {
        started.stdout?.once('data', (id: Buffer) => resolve(id.toString().trim()))
        started.once('exit', () => reject(new Error(`${name} did not start; see ${dir}/log`)))
      })
      await containerdAnswers()
    },
    async [Symbol.asyncDispose]() {
      if (holder !== undefined) await endBy(holder, 'SIGKILL')
      await runToEnd('sh', ['-c', removeGroups(group)])
      forget()
    },
  }
}
