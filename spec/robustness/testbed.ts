import { join } from 'node:path'
import { startUpstream } from '../integration/containerd-lab.ts'
import { builtBin } from '../support/built.ts'
import { addDistantLink } from '../support/cluster/distance.ts'
import { type NamespaceNetwork, namespaceNetwork } from '../support/cluster/namespaces.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { type Cluster, createCluster, type NodeConfigFile } from '../support/cluster.ts'
import { startContainerd, type TestContainerd } from '../support/containerd.ts'
import type { PullSecret } from '../support/cri/client.ts'
import { defaultModes, installedSettings, managedHosts } from '../support/installed.ts'
import type { TestImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { pullSecret, type RegistryKind, type UpstreamRegistry } from '../support/upstream-registry.ts'
import { mountDisk } from './disk.ts'
import { type EndpointLink, startSlowEndpoint } from './slow-endpoint.ts'
import { healthyUplinkRate, type Uplink, watchUplink } from './uplink.ts'

export const nodeCount = 4
/** The default on machines with more than two CPUs. It is set explicitly, so that small machines test it too. */
export const workerCount = 2
/** Slow enough that a fault can hit a layer of a few MiB in mid-transfer. */
export const linkRate = '200mbit'
/** The settings of the README's install command. */
export const readmeSettings = installedSettings
/** With those settings, images that need credentials survive an outage only by the operator's choice. */
export const outageSettings = { public: { duringOutage: true } } as const
const distantLinkMbit = 20
const startTimeoutMs = 90_000

/** A network namespace with its own containerd. */
export interface Machine {
  readonly index: number
  readonly name: string
  readonly containerd: TestContainerd
  /** The credentials that the registry requires, if any. */
  readonly pullSecret: PullSecret | undefined
}

export interface MirrorNode extends Machine {
  readonly starling: ClusterNode
}

export interface TestbedOptions {
  readonly registryKind: RegistryKind
  /** Default: `nodeCount`. */
  readonly nodes?: number
  /** The rate of each machine's link. Default: `linkRate`. */
  readonly linkRate?: string
  /** The keys of each node's configuration that differ from `readmeSettings`. Default: `workerCount` workers. */
  readonly settings?: Readonly<Record<string, NodeConfigFile>>
  /** The program of each node. Default: the build of this repository. With this option, the nodes have only `defaultModes`. */
  readonly binOf?: (index: number) => string | undefined
  /** Every hosts.toml lists an endpoint with this link and only the `pull` capability before the registry. */
  readonly endpoint?: EndpointLink
  /** The round trip between the first node and the others. Needs ethtool. */
  readonly firstRoundTripMs?: number
}

/** Mirror nodes, two machines without Starling, and a TLS registry. */
export interface Testbed extends AsyncDisposable {
  readonly registryKind: RegistryKind
  readonly cluster: Cluster
  readonly network: NamespaceNetwork
  readonly upstream: UpstreamRegistry
  readonly uplink: Uplink
  /** The rate of a healthy machine's link. */
  readonly linkRate: string
  readonly nodes: readonly MirrorNode[]
  /** Pulls directly from the registry and never suffers a fault. */
  readonly control: Machine
  /** Pulls directly from the registry and suffers the same machine faults as the victim. */
  readonly faultyControl: Machine
  /** The images that containers use. They stay for all later rounds. */
  readonly workloads: string[]
  /** Pushes an image to the registry and returns its reference. */
  push(repository: string, image: TestImage): Promise<string>
}

/** Every directory, address and namespace is private to this process, so several testbeds can run concurrently. */
export async function startTestbed(options: TestbedOptions): Promise<Testbed> {
  const { registryKind, nodes: count = nodeCount, linkRate: rate = linkRate } = options
  const { settings = { registry: { workers: workerCount } } } = options
  await using undo = new AsyncDisposableStack()
  const dir = undo.use(await tempFolder('robustness')).path
  const site = { nodes: [...Array(count).keys()], rate: healthyUplinkRate }
  const network = undo.use(await namespaceNetwork(count + 2, { rate, site }))
  if (options.firstRoundTripMs !== undefined)
    for (const index of site.nodes.slice(1))
      undo.use(await addDistantLink(network, options.firstRoundTripMs, distantLinkMbit, index))
  const { upstream, caFile } = await startUpstream(dir, network.hostAddress, registryKind)
  undo.use(upstream)
  const endpoint = options.endpoint && undo.use(await startSlowEndpoint(upstream.host, options.endpoint))
  const uplink = await watchUplink(network, site.nodes, [upstream.host, ...(endpoint ? [endpoint.host] : [])])
  const env = { SSL_CERT_FILE: caFile, NODE_EXTRA_CA_CERTS: caFile, NO_PROXY: '*', no_proxy: '*' }

  const startMachine = async (index: number, name: string): Promise<Machine> => {
    await mountDisk(join(dir, name, 'containerd', 'root'), undo)
    await endpoint?.writeHostsFile(join(dir, name, 'certs.d'))
    const containerd = await startContainerd({
      dir: join(dir, name, 'containerd'),
      env,
      inside: (file, args) => network.commandFor(index, file, args),
      cri: { certsDir: join(dir, name, 'certs.d') },
      snapshotter: 'overlayfs',
    })
    undo.defer(() => containerd.kill())
    return { index, name, containerd, pullSecret: registryKind === 'token' ? pullSecret : undefined }
  }

  const machines: Machine[] = []
  const bin = await builtBin()
  const cluster = undo.use(
    await createCluster({
      nodes: count,
      started: 0,
      dir,
      network,
      bin,
      ...(process.env.STARLING_KEEP_LOGS === '1' && ({ logLevel: 'debug' } as const)),
      mirrors: [upstream.host],
      envOf: () => env,
      // Other tests shorten the grace period; this suite needs the default.
      configure: ({ shutdownGrace: _, ...config }) => ({
        ...config,
        ...(options.binOf ? defaultModes : { ...readmeSettings, ...managedHosts }),
        ...Object.fromEntries(
          Object.entries(settings).map(([key, value]) => [key, { ...(config[key] as object), ...value }]),
        ),
      }),
      async store(place) {
        await mountDisk(join(place.dir, 'data'), undo)
        const machine = await startMachine(place.index, place.name)
        machines.push(machine)
        return { type: 'containerd', socket: machine.containerd.socket }
      },
    }),
  )
  await Promise.all(
    cluster.nodes.map(async (node) => {
      node.bin = options.binOf?.(node.index) ?? bin
      await runOrFail(process.execPath, [node.bin, 'configure', '--config', node.configFile])
      await node.start(startTimeoutMs)
    }),
  )
  await cluster.waitWhole(undefined, startTimeoutMs)
  const control = await startMachine(count, 'control')
  const faultyControl = await startMachine(count + 1, 'faulty-control')
  const cleanup = undo.move()
  return {
    registryKind,
    cluster,
    network,
    upstream,
    uplink,
    linkRate: rate,
    nodes: machines.map((machine) => ({ ...machine, starling: cluster.node(machine.index) })),
    control,
    faultyControl,
    workloads: [],
    async push(repository, image) {
      await upstream.store(repository, '1', image)
      return `${upstream.host}/${repository}:1`
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}
