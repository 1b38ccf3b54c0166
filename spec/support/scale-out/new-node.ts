// Adds one node to the lab, and observes its start.

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { elapse } from '../elapse.ts'
import { eventually } from '../eventually.ts'
import { dnsServiceAddress, startKubeProxy } from '../kube/kube-proxy.ts'
import { type KubeMachine, storedPath } from '../kube/machine.ts'
import { applyBootConfig } from './boot-config.ts'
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
  /** The output of `bootConfigOf`, which the node's pool has. */
  readonly bootConfig?: string | undefined
  readonly taints?: readonly string[]
  /** Kube-proxy starts this long after the Node has registered. By default, it runs before the kubelet. */
  readonly proxyDelayMs?: number | undefined
}

export interface NewNode extends AsyncDisposable {
  readonly machine: KubeMachine
  /** Waits until all workloads run. Returns the time since the registration of the Node, and the registries' blob bytes until then. */
  workloadsRun(): Promise<{ readonly afterMs: number; readonly registryBytes: number }>
  /** Waits until Starling has joined, and returns the durations of its start. */
  starlingRuns(): Promise<StarlingStart>
}

export interface StarlingStart {
  /** From the end of the pull of its image until it has written hosts.toml. */
  readonly hostsMs: number
  /** From the later of kube-proxy's rules and hosts.toml until it has reached a peer. */
  readonly joinMs: number
}

/** The blob bytes that the registries have sent since the last node was added. */
export function registryBytes({ registries }: ScaleOutLab): number {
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

/** Adds a node whose kubelet pulls in parallel, as on EKS and K3s. Resolves when its Node exists. Disposing removes the node. */
export async function addNode(lab: ScaleOutLab, options: NewNodeOptions = {}): Promise<NewNode> {
  const { cluster, layout, programs, oldNodes } = lab
  const { bootConfig, taints = [], proxyDelayMs } = options
  const machine = await cluster.addMachine({
    zone: 'a',
    taints: taints.map((key) => ({ key, effect: 'NoSchedule' })),
    kubeletSettings: { serializeImagePulls: false, clusterDNS: [dnsServiceAddress] },
  })
  const { name } = machine
  const read = (path: string) => readFile(join(cluster.dir, name, storedPath(path)), 'utf8')
  await provision(cluster, machine)
  if (bootConfig !== undefined) await applyBootConfig(lab, machine, bootConfig)
  const startProxy = (nodeName?: string) =>
    startKubeProxy(programs['kube-proxy'], cluster, machine, nodeName).then(Date.now)
  // Before its own Node exists, kube-proxy reads the zone from an old one.
  const earlyProxyMs = proxyDelayMs === undefined ? await startProxy(oldNodes[0]?.name) : 0
  for (const registry of lab.registries) registry.forget()
  await machine.enableKubelet()
  await eventually(() => cluster.control.get(`nodes/${name}`), closely)
  const registeredMs = Date.now()
  await initializeNode(cluster, layout, name)
  const proxyMs =
    proxyDelayMs === undefined
      ? Promise.resolve(earlyProxyMs)
      : elapse(proxyDelayMs, 'the delay of kube-proxy').then(() => startProxy())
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
      return { afterMs: Date.now() - registeredMs, registryBytes: registryBytes(lab) }
    },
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
