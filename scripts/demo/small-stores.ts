import type { ClusterNode } from '../../spec/support/cluster/node-process.ts'
import { plainHost, type SmallContainerd, startSmallContainerd } from '../../spec/support/small-containerd.ts'
import type { DemoStores } from './stores.ts'

/** Stand-ins for containerd, which need neither root nor anything installed. */
export function smallStores(registryUrl: string): DemoStores {
  const containerds = new Map<string, SmallContainerd>()
  const registry = plainHost(registryUrl)
  const containerdOf = (node: ClusterNode): SmallContainerd => {
    const containerd = containerds.get(node.name)
    if (containerd === undefined) throw new Error(`${node.name} has no containerd`)
    return containerd
  }
  return {
    async configFor({ name, dir }) {
      const containerd = await startSmallContainerd(dir)
      containerds.set(name, containerd)
      return { type: 'containerd', socket: containerd.socket }
    },
    contentPath: (node) => containerdOf(node).contentPath,
    async pull(node, image, way) {
      // Without hosts, containerd follows the hosts.toml that Starling has written.
      await containerdOf(node).pull(image, way === 'registry' ? { hosts: [registry] } : {})
    },
    remove: async (node, image) => containerdOf(node).remove(image),
    hints: () => [],
    async [Symbol.asyncDispose]() {
      for (const containerd of containerds.values()) containerd.stop()
    },
  }
}
