import { type Lab, type LabNode, startLab } from '../../integration/containerd-lab.ts'
import { namespaceNetwork } from '../../support/cluster/namespaces.ts'
import type { ClusterNetwork } from '../../support/cluster/network.ts'
import { defaultModes } from '../../support/installed.ts'
import { createMemoryCgroup, type MemoryCgroup } from '../../support/memory-cgroup.ts'
import type { Rates } from '../support/bench-lab.ts'

export interface LimitedLab {
  readonly lab: Lab
  cgroupOf(node: LabNode): MemoryCgroup
}

export interface LimitedLabOptions {
  readonly nodes: number
  readonly rates: Rates
  readonly limitBytes: number
  readonly binOf: (index: number) => string
}

/** Like `withLab`, but each Starling starts in its own memory cgroup, from whose limit Node.js derives its heap limits. */
export async function withLimitedLab<T>(
  { nodes, rates, limitBytes, binOf }: LimitedLabOptions,
  work: (scene: LimitedLab) => Promise<T>,
): Promise<T> {
  await using stack = new AsyncDisposableStack()
  const cgroups: MemoryCgroup[] = []
  while (cgroups.length < nodes) cgroups.push(stack.use(await createMemoryCgroup(limitBytes)))
  const cgroupAt = (index: number) => cgroups[index] as MemoryCgroup
  const rate = Number.isFinite(rates.linkMbit) ? { rate: `${rates.linkMbit}mbit` } : {}
  const namespaces = stack.use(await namespaceNetwork(nodes, rate))
  const network: ClusterNetwork = {
    ...namespaces,
    commandFor(index, file, args) {
      if (file !== process.execPath) return namespaces.commandFor(index, file, args)
      // `ip netns exec` mounts a new /sys without the cgroups, so nsenter takes its place.
      const [, , , name] = namespaces.commandFor(index, file, args)
      return ['nsenter', `--net=/run/netns/${name}`, ...cgroupAt(index).command(args)]
    },
  }
  const containerd = { cri: true, snapshotter: 'overlayfs', pullTimeoutMs: 1_200_000 } as const
  const bytesPerSecond = rates.upstreamMbit * 125_000
  const lab = stack.use(
    await startLab({ settings: defaultModes, nodes, started: 0, network, bytesPerSecond, ...containerd }),
  )
  for (const { starling } of lab.nodes) {
    starling.bin = binOf(starling.index)
    await starling.start()
  }
  await lab.cluster.waitWhole(undefined, 60_000)
  return await work({ lab, cgroupOf: ({ starling }) => cgroupAt(starling.index) })
}
