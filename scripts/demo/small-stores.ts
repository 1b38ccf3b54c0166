import { join } from 'node:path'
import { MirrorClient } from '../../lib/images/copies/mirror-client.ts'
import type { ClusterNode } from '../../spec/support/cluster/node-process.ts'
import { plainHost, type SmallContainerd, startSmallContainerd } from '../../spec/support/small-containerd.ts'
import type { DemoStores } from './stores.ts'

function mirrorOf({ registryUrl, trustDir }: ClusterNode): Promise<MirrorClient> {
  const [ca = '', clientCert = '', clientKey = ''] = ['server-ca.crt', 'client.crt', 'client.key'].map(
    (file) => join(trustDir, file),
  )
  return MirrorClient.open({ url: registryUrl, ca, clientCert, clientKey })
}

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
      if (way === 'registry') return void (await containerdOf(node).pull(image, { hosts: [registry] }))
      const mirror = await mirrorOf(node)
      try {
        await containerdOf(node).pull(image, { hosts: [mirror, registry] })
      } finally {
        mirror.close()
      }
    },
    remove: async (node, image) => containerdOf(node).remove(image),
    hints: () => [],
    async [Symbol.asyncDispose]() {
      for (const containerd of containerds.values()) containerd.stop()
    },
  }
}
