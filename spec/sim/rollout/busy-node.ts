/** Pulls on a node whose pods leave Starling a few percent of a core. */
import { Cluster, type Outcome } from './cluster.ts'
import { unevenImage } from './fault-round.ts'
import { type Layer, type Network, network } from './network.ts'

/** A request of 50m beside pods that request 1.5 CPUs, on two cores. */
export const starvedShare = 0.045

export interface BusyPull {
  readonly network: Partial<Network> & { readonly seed: number }
  readonly layers: readonly Layer[]
  /** The nodes that pull. Each of the first `busy` ones is saturated. One more node is idle. */
  readonly pullers?: number
  readonly busy?: number
  /** How the idle node got the image: not at all, before Starling was installed, or with Starling measuring the registry. */
  readonly holder: 'none' | 'old' | 'recent'
  /** The shares of a core that Starling and containerd get on a saturated node. */
  readonly share?: number
  readonly containerdShare?: number
  readonly seesContainerd?: boolean
}

export function shapedImage(seed: number, sizeBytes: number, shape: number | 'uneven'): readonly Layer[] {
  if (shape === 'uneven') return unevenImage({ seed, sizeBytes }, 14)
  return unevenImage({ seed, sizeBytes }, shape).map((one) => ({
    ...one,
    sizeBytes: Math.round(sizeBytes / shape),
  }))
}

export async function busyPull(
  pull: BusyPull,
  trace?: (line: string) => void,
): Promise<Outcome & { cluster: Cluster }> {
  const { layers, holder, pullers = 1, busy = 1, share = starvedShare, containerdShare = 0.6 } = pull
  const links = { nodeMbit: 10_000, registryMbit: 10_000, registry: 'private' } as const
  const cluster = new Cluster(network(pullers + 1, { ...links, ...pull.network }))
  if (holder === 'old') cluster.hold([pullers], layers)
  if (holder === 'recent') await cluster.start(({ index }) => (index === pullers ? layers : [])).finish()
  await cluster.run(5000)
  cluster.trace = trace
  for (const node of cluster.nodes.slice(0, busy)) {
    node.seesContainerd = pull.seesContainerd === true
    node.cpu.limit(share)
    node.containerdCpu.limit(containerdShare)
  }
  return { ...(await cluster.start(({ index }) => (index < pullers ? layers : [])).finish()), cluster }
}
