import { type Lab, startLab } from '../../integration/containerd-lab.ts'
import {
  type NamespaceNetwork,
  type NamespaceOptions,
  namespaceNetwork,
} from '../../support/cluster/namespaces.ts'
import type { ClusterOptions } from '../../support/cluster.ts'
import { defaultModes } from '../../support/installed.ts'
import type { RegistryKind } from '../../support/upstream-registry.ts'

export const mib = 2 ** 20

/** The bandwidth of each node's link and of the registry. Infinite means no limit. */
export interface Rates {
  readonly linkMbit: number
  readonly upstreamMbit: number
}

export const slowLinks: Rates = { linkMbit: 200, upstreamMbit: 100 }
export const fastLinks: Rates = { linkMbit: Number.POSITIVE_INFINITY, upstreamMbit: Number.POSITIVE_INFINITY }

/** Without a mirror, every copy shares the registry's bandwidth. */
const pullTimeoutMs = 1_200_000
/** On a small machine, more concurrent starts would miss their readiness timeout. */
const startBatch = 5

/** Runs `work` on nodes with default settings, each in a network namespace with a containerd that serves CRI. */
export async function withLab<T>(
  options: {
    readonly nodes: number
    readonly rates: Rates
    readonly bin?: string
    readonly zoneOf?: (index: number) => string
    readonly envOf?: (index: number) => Readonly<Record<string, string>> | undefined
    readonly diskOf?: (index: number) => string | undefined
    readonly configure?: NonNullable<ClusterOptions['configure']>
    readonly site?: NonNullable<NamespaceOptions['site']>
    readonly registryKind?: RegistryKind
    readonly logLevel?: 'debug'
  },
  work: (lab: Lab, network: NamespaceNetwork) => Promise<T>,
): Promise<T> {
  const { nodes, rates, site, ...rest } = options
  const isLimited = Number.isFinite(rates.linkMbit)
  await using network = await namespaceNetwork(nodes, {
    ...(isLimited && { rate: `${rates.linkMbit}mbit` }),
    ...(site && { site }),
  })
  const bytesPerSecond = rates.upstreamMbit * 125_000
  const started = Math.min(nodes, startBatch)
  const containerd = { cri: true, snapshotter: 'overlayfs', pullTimeoutMs } as const
  await using lab = await startLab({
    settings: defaultModes,
    nodes,
    started,
    network,
    bytesPerSecond,
    ...containerd,
    ...rest,
  })
  for (let first = started; first < nodes; first += startBatch)
    await Promise.all(lab.nodes.slice(first, first + startBatch).map(({ starling }) => starling.start()))
  await lab.cluster.waitWhole(undefined, 60_000)
  return await work(lab, network)
}
