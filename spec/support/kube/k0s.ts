// Real k0s on the machines of the test cluster, which have no route out. The first machine is the controller, and also a worker.

import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { delimiter, dirname, join } from 'node:path'
import { parse, stringify } from 'yaml'
import { fetchRegistry } from '../cluster/registry-client.ts'
import { newestContainerd, releasePath } from '../containerd-release.ts'
import { eventually } from '../eventually.ts'
import { buildImage } from '../oci-image.ts'
import { programFiles } from '../program-files.ts'
import { skipWithout } from '../requirements.ts'
import { reportVersion } from '../tested-versions.ts'
import { type RunningCluster, registryName, startSite, waitForNodes } from './cluster.ts'
import { controlHost } from './control-host.ts'
import type { ControlPlane } from './control-plane.ts'
import { sleepingImage } from './images.ts'
import { addDnsService } from './kube-proxy.ts'
import type { Layout } from './layouts.ts'
import { type KubeMachine, kubeMachine, sharedHostSettings, storedPath } from './machine.ts'
import { cniDir, findKubernetes, type KubePrograms } from './programs.ts'

export interface K0sCluster extends RunningCluster {
  /** Boots a worker that has these further files, by their paths, and waits until its Node is ready. */
  addWorker(files?: Readonly<Record<string, string | Uint8Array>>): Promise<KubeMachine>
}

export const k0sPaths = {
  root: '/var/lib/k0s/containerd',
  socket: '/run/k0s/containerd.sock',
  configDir: '/etc/k0s/containerd.d',
}
export const bundleDir = '/var/lib/k0s/images'
/** The images that k0s itself runs on every node. */
export const k0sImages = {
  pause: `${registryName}/k0s/pause:1`,
  kubeproxy: `${registryName}/k0s/kube-proxy:1`,
}

const maxMachines = 4
/** These would contact the internet, need further images, or only cost CPU time. */
const disabled = 'autopilot,update-prober,konnectivity-server,coredns,metrics-server,helm,windows-node'
const waiting = { timeoutMs: 180_000, intervalMs: 500 }

/** The tests never download k0s, so a missing one is a reason to skip them even with `CI=true`. */
export async function findK0s(): ReturnType<typeof findKubernetes> {
  const missing = skipWithout('k0s', 'iptables', 'nft')
  return missing === false ? findKubernetes() : { missing }
}

function clusterConfig(address: string, etcd: string) {
  const imageOf = (name: string) => ({ image: name.replace(/:1$/, ''), version: '1' })
  const spec = {
    api: { address },
    storage: { type: 'etcd', etcd: { externalCluster: { endpoints: [etcd], etcdPrefix: 'k0s' } } },
    network: { provider: 'custom', serviceCIDR: '10.250.0.0/16', kubeProxy: { mode: 'nftables' } },
    images: { pause: imageOf(k0sImages.pause), kubeproxy: imageOf(k0sImages.kubeproxy) },
    telemetry: { enabled: false },
    workerProfiles: [{ name: 'test', values: sharedHostSettings }],
    // As in `startControlPlane`.
    featureGates: [{ name: 'SizeBasedListCostEstimate', enabled: false, components: ['kube-apiserver'] }],
  }
  return { apiVersion: 'k0s.k0sproject.io/v1beta1', kind: 'ClusterConfig', metadata: { name: 'k0s' }, spec }
}

/** The host's limits and CNI plugins. It has no registry setting, so the node remains a stock one for Starling. */
const hostDropIn = `version = 3
[plugins."io.containerd.cri.v1.runtime"]
restrict_oom_score_adj = true
cni.bin_dirs = ["${cniDir}"]
`

/**
 * K0s and its pods also create directories in /usr and /opt, so those get a layer in memory. A k0s without embedded programs finds
 * them on `PATH`. Its pre-flight checks reject cgroup v1. The network namespace outlives a reboot, so the script clears its rules.
 */
const startScript = (role: string, path: string) => `for top in usr opt; do
  mkdir -p /run/layers/$top/upper /run/layers/$top/work &&
    mount -t overlay overlay -o lowerdir=/$top,upperdir=/run/layers/$top/upper,workdir=/run/layers/$top/work /$top || exit 1
done
nft flush ruleset && ip route replace 10.250.0.0/16 dev eth0 || exit 1
keep k0s env PATH='${path}' k0s ${role} --profile=test --ignore-pre-flight-checks \\
  --labels=topology.kubernetes.io/zone="$zone" --kubelet-extra-args=--node-ip="$address" &`

/** Kube-proxy needs only `nft` in its mode nftables. */
async function kubeProxyImage(program: string) {
  const bytes = await readFile(program)
  const proxy = {
    name: 'usr/local/bin/kube-proxy',
    sizeBytes: bytes.length,
    mode: 0o755,
    bytes: () => [bytes],
  }
  const layers = [[proxy], await programFiles('nft')].map((files) => ({ sizeBytes: 0, files }))
  return buildImage({ seed: 'kube-proxy', layers, env: ['PATH=/'] })
}

/** Starts the controller, with kube-proxy as k0s deploys it. Etcd and cluster DNS run on the host. */
export async function startK0s(programs: KubePrograms): Promise<K0sCluster> {
  await using onFailure = new AsyncDisposableStack()
  const undo = onFailure.use(new AsyncDisposableStack())
  const site = await startSite(undo, maxMachines)
  const { dir, network, registry } = site
  await registry.store('k0s/pause', '1', await sleepingImage('sandbox'))
  await registry.store('k0s/kube-proxy', '1', await kubeProxyImage(programs['kube-proxy']))
  await mkdir(join(dir, 'control'))
  const host = controlHost(programs, join(dir, 'control'), network.hostAddress)
  const { kubeconfig } = undo.use(host.clients)
  const [caFile, { binDir }] = [join(dir, 'ca.crt'), await newestContainerd()]
  const path = [releasePath({ binDir }), ...Object.values(programs).map(dirname)].join(delimiter)
  const machines: KubeMachine[] = []

  async function boot(role: string, files: Readonly<Record<string, string | Uint8Array>>) {
    const [index, name] = [machines.length, `node-${machines.length + 1}`]
    const ownFiles = {
      'k0s/containerd.d/host.toml': hostDropIn,
      'ssl/certs/ca-certificates.crt': await readFile(caFile, 'utf8'),
    }
    const layout: Layout = { ...k0sPaths, binDir, ownFiles, start: startScript(role, path) }
    const unused = { kubelet: '', kubeconfig: '', sandboxImage: '' }
    const place = { name, dir: join(dir, name), network, index, layout, caFile, zone: 'a', ...unused }
    const machine = undo.use(await kubeMachine(place))
    for (const [file, content] of Object.entries(files)) {
      const stored = join(place.dir, storedPath(file))
      await mkdir(dirname(stored), { recursive: true })
      await writeFile(stored, content, { mode: 0o600 })
    }
    await machine.boot()
    machines.push(machine)
    return machine
  }

  const config = stringify(clusterConfig(network.addressOf(0), host.startEtcd()))
  const role = `controller --enable-worker --no-taints --disable-components=${disabled}`
  const controller = await boot(role, { '/etc/k0s/k0s.yaml': config })
  reportVersion(`k0s ${(await controller.type('k0s', 'version')).trim()}`)
  const admin = parse(await controller.type('k0s', 'kubeconfig', 'admin'))
  admin.contexts[0].name = 'test'
  await writeFile(kubeconfig, stringify({ ...admin, 'current-context': 'test' }), { mode: 0o600 })
  await host.startDns(join(dir, 'hosts'))
  const pem = (name: string) => controller.type('cat', `/var/lib/k0s/pki/${name}`)
  const tls = { ca: await pem('ca.crt'), cert: await pem('admin.crt'), key: await pem('admin.key') }
  const control: ControlPlane = {
    ...host.clients,
    ca: { certPem: tls.ca, keyPem: await pem('ca.key') },
    async get(path) {
      const { status, body } = await fetchRegistry(
        new URL(`https://${controller.address}:6443/api/v1/${path}`),
        tls,
      )
      if (status !== 200) throw new Error(`GET ${path} returned ${status}: ${body}`)
      return JSON.parse(String(body))
    },
  }
  await addDnsService({ control, network })

  /** The API server reaches a kubelet only once k0s has approved its certificate. */
  async function waitUntilUsable({ name }: KubeMachine): Promise<void> {
    await waitForNodes(control, machines.length)
    const responds = () => control.kubectl('get', '--raw', `/api/v1/nodes/${name}/proxy/healthz`)
    await eventually(responds, { ...waiting, what: `the kubelet of ${name} responds` })
  }
  await waitUntilUsable(controller)
  const token = await controller.type('k0s', 'token', 'create', '--role=worker')
  const resources = onFailure.move()
  return {
    ...site,
    control,
    machines,
    async addWorker(files) {
      const machine = await boot('worker --token-file=/etc/k0s/token', { '/etc/k0s/token': token, ...files })
      await waitUntilUsable(machine)
      return machine
    },
    [Symbol.asyncDispose]: () => resources.disposeAsync(),
  }
}
