import { join } from 'node:path'
import { startUpstream } from '../integration/containerd-lab.ts'
import { builtBin } from '../support/built.ts'
import { namespaceNetwork } from '../support/cluster/namespaces.ts'
import type { CuttableNetwork } from '../support/cluster/network.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { type Cluster, createCluster } from '../support/cluster.ts'
import { startContainerd, type TestContainerd } from '../support/containerd.ts'
import type { TestImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { tempFolder } from '../support/temp-folder.ts'
import type { UpstreamRegistry } from '../support/upstream-registry.ts'
import { mountDisk } from './disk.ts'
import { healthyUplinkRate, type Uplink, watchUplink } from './uplink.ts'

export const nodeCount = 4
/** The default on machines with more than two CPUs. It is set explicitly, so that small machines test it too. */
export const workerCount = 2
/** Slow enough that a fault can hit a layer of a few MiB in mid-transfer. */
export const linkRate = '200mbit'

/** A network namespace with its own containerd. */
export interface Machine {
  readonly index: number
  readonly name: string
  readonly containerd: TestContainerd
}

export interface MirrorNode extends Machine {
  readonly starling: ClusterNode
}

/** Four nodes with default settings, two machines without Starling, and a TLS registry. */
export interface Testbed extends AsyncDisposable {
  readonly cluster: Cluster
  readonly network: CuttableNetwork
  readonly upstream: UpstreamRegistry
  readonly uplink: Uplink
  readonly nodes: readonly MirrorNode[]
  /** Pulls directly from the registry and never suffers a fault. */
  readonly control: Machine
  /** Pulls directly from the registry and suffers the same machine faults as the victim. */
  readonly faultyControl: Machine
  /** Pushes an image to the registry and returns its reference. */
  push(repository: string, image: TestImage): Promise<string>
}

/** Every directory, address and namespace is private to this process, so several testbeds can run concurrently. */
export async function startTestbed(): Promise<Testbed> {
  await using undo = new AsyncDisposableStack()
  const dir = undo.use(await tempFolder('robustness')).path
  const site = { nodes: [...Array(nodeCount).keys()], rate: healthyUplinkRate }
  const network = undo.use(await namespaceNetwork(nodeCount + 2, { rate: linkRate, site }))
  const { upstream, caFile } = await startUpstream(dir, network.hostAddress)
  undo.use(upstream)
  const uplink = await watchUplink(network, site.nodes, upstream.host)
  const env = { SSL_CERT_FILE: caFile, NODE_EXTRA_CA_CERTS: caFile, NO_PROXY: '*', no_proxy: '*' }

  const startMachine = async (index: number, name: string): Promise<Machine> => {
    await mountDisk(join(dir, name, 'containerd', 'root'), undo)
    const containerd = await startContainerd({
      dir: join(dir, name, 'containerd'),
      env,
      inside: (file, args) => network.commandFor(index, file, args),
      cri: { certsDir: join(dir, name, 'certs.d') },
      snapshotter: 'overlayfs',
    })
    undo.defer(() => containerd.kill())
    return { index, name, containerd }
  }

  const machines: Machine[] = []
  const bin = await builtBin()
  const cluster = undo.use(
    await createCluster({
      nodes: nodeCount,
      dir,
      network,
      bin,
      ...(process.env.STARLING_KEEP_LOGS === '1' && ({ logLevel: 'debug' } as const)),
      mirrors: [upstream.host],
      envOf: () => env,
      // Other tests shorten the grace period; this suite needs the default.
      configure: ({ shutdownGrace: _, ...config }) => ({
        ...config,
        registry: { ...(config.registry as object), workers: workerCount },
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
    cluster.nodes.map(({ configFile }) =>
      runOrFail(process.execPath, [bin, 'configure', '--config', configFile]),
    ),
  )
  const control = await startMachine(nodeCount, 'control')
  const faultyControl = await startMachine(nodeCount + 1, 'faulty-control')
  const cleanup = undo.move()
  return {
    cluster,
    network,
    upstream,
    uplink,
    nodes: machines.map((machine) => ({ ...machine, starling: cluster.node(machine.index) })),
    control,
    faultyControl,
    async push(repository, image) {
      await upstream.store(repository, '1', image)
      return `${upstream.host}/${repository}:1`
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}
