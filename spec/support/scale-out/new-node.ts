// Adds one node to the lab, and observes its start.

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { eventually } from '../eventually.ts'
import { dnsServiceAddress, startKubeProxy } from '../kube/kube-proxy.ts'
import { type KubeMachine, storedPath } from '../kube/machine.ts'
import {
  initializeNode,
  nodeImageReference,
  podsOn,
  provision,
  runningWorkloads,
  type ScaleOutLab,
  waiting,
} from './lab.ts'

export const startupTaint = 'startup-taint.cluster-autoscaler.kubernetes.io/starling'
const closely = { ...waiting, intervalMs: 20 }

export interface NewNodeOptions {
  /** The output of `kubectl starling boot-config`, which the node's pool has as user data. */
  readonly bootConfig?: string | undefined
  readonly taints?: readonly string[]
  /** Default: that of the old nodes. */
  readonly zone?: string
  /** Is called when the Node has registered, and delays kube-proxy until it resolves. By default, kube-proxy runs before the kubelet. */
  readonly startsProxy?: (() => Promise<unknown>) | undefined
}

export interface NewNode extends AsyncDisposable {
  readonly machine: KubeMachine
  /** Waits until all workloads run, and returns the time since the registration of the Node. */
  workloadsRun(): Promise<number>
  /** The blob bytes that the registries have sent since its kubelet started. */
  registryBytes(): number
  /** Waits until its own Starling is in hosts.toml. */
  hasMirror(): Promise<unknown>
  /** Waits until Starling has joined, and returns the durations of its start. */
  starlingRuns(): Promise<StarlingStart>
}

export interface StarlingStart {
  /** From the end of the pull of its image until it has written hosts.toml. */
  readonly hostsMs: number
  /** From the later of kube-proxy's rules and hosts.toml until it has reached a peer. */
  readonly joinMs: number
}

function registryBytes({ registries }: ScaleOutLab): number {
  return registries
    .flatMap((registry) => registry.requests())
    .filter(({ method, path, status }) => method === 'GET' && path.includes('/blobs/') && status < 300)
    .reduce((sum, { bytes }) => sum + bytes, 0)
}

/** Returns the time of the first line that has the text, in a log of containerd or of a container. */
function timeOf(log: string, text: string): number {
  const line = log.split('\n').find((one) => one.includes(text))
  const time = /\d{4}-\S+?(?:Z|[+-]\d\d:\d\d)/.exec(line ?? '')?.[0]
  if (time === undefined) throw new Error(`the log lacks: ${text}`)
  return Date.parse(time)
}

/** User data runs before containerd, but these machines have already started it. */
async function runUserData(machine: KubeMachine, script: string): Promise<void> {
  const { code, stderr } = await machine.run('sh', [], script)
  if (code !== 0) throw new Error(`the user data ended with ${code}\n${stderr}`)
  await machine.restart('containerd')
}

/** Adds a node whose kubelet pulls in parallel, as on EKS and K3s. Resolves when its Node exists. Disposing removes the node. */
export async function addNode(lab: ScaleOutLab, options: NewNodeOptions = {}): Promise<NewNode> {
  const { cluster, layout, programs, oldNodes } = lab
  const { bootConfig, taints = [], zone = 'a', startsProxy } = options
  const machine = await cluster.addMachine({
    zone,
    taints: taints.map((key) => ({ key, effect: 'NoSchedule' })),
    kubeletSettings: { serializeImagePulls: false, clusterDNS: [dnsServiceAddress] },
  })
  const { name } = machine
  const read = (path: string) => readFile(join(cluster.dir, name, storedPath(path)), 'utf8')
  await provision(cluster, machine)
  if (bootConfig !== undefined) await runUserData(machine, bootConfig)
  const startProxy = (nodeName?: string) =>
    startKubeProxy(programs['kube-proxy'], cluster, machine, nodeName).then(Date.now)
  // Before its own Node exists, kube-proxy reads the zone from an old one.
  const earlyProxyMs = startsProxy === undefined ? await startProxy(oldNodes[0]?.name) : 0
  for (const registry of lab.registries) registry.forget()
  await machine.enableKubelet()
  await eventually(() => cluster.control.get(`nodes/${name}`), closely)
  const registeredMs = Date.now()
  await initializeNode(cluster, layout, name)
  const proxyMs = startsProxy?.().then(() => startProxy()) ?? Promise.resolve(earlyProxyMs)
  let isRemoved = false
  const hasMirror = async () =>
    isRemoved ||
    ((await read(`${layout.configDir}/certs.d/_default/hosts.toml`)).includes(':5002') && Date.now())
  const hostsMs = eventually(hasMirror, closely).then(Number)
  for (const pending of [proxyMs, hostsMs]) pending.catch(() => {})

  return {
    machine,
    async workloadsRun() {
      const allRun = async () => (await runningWorkloads(cluster, name)) === lab.workloads.length
      await eventually(allRun, { ...waiting, intervalMs: 100 }).catch(async (cause) => {
        throw new Error(
          await cluster.control.kubectl('get', 'events', '-A', '--field-selector=type=Warning'),
          { cause },
        )
      })
      return Date.now() - registeredMs
    },
    registryBytes: () => registryBytes(lab),
    hasMirror: () => hostsMs,
    async starlingRuns() {
      const agentLog = () => machine.type('sh', '-c', 'cat /var/log/pods/starling_*/starling/*.log')
      const joinedMs = await eventually(async () => timeOf(await agentLog(), 'joined the cluster'), waiting)
      const pulledMs = timeOf(await read('/var/log/containerd.log'), `${nodeImageReference}\\" returns image`)
      return {
        hostsMs: (await hostsMs) - pulledMs,
        joinMs: Math.max(0, joinedMs - Math.max(await proxyMs, await hostsMs)),
      }
    },
    async [Symbol.asyncDispose]() {
      isRemoved = true
      await proxyMs.catch(() => {})
      await removeNode(lab, machine)
    },
  }
}

/** As in a shutdown, Starling has the time to announce its departure. */
async function removeNode({ cluster }: ScaleOutLab, machine: KubeMachine): Promise<void> {
  const { kubectl } = cluster.control
  await kubectl('delete', 'node', machine.name)
  await eventually(async () => {
    await kubectl('delete', 'pods', '-A', '--force', `--field-selector=spec.nodeName=${machine.name}`)
    return (await podsOn(cluster, machine.name)).length === 0
  }, waiting)
  await eventually(async () => (await machine.type('ss', '-Htln', 'sport = 5003')) === '', waiting)
  await cluster.removeMachine(machine)
}
