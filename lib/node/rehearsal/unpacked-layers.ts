import { ContainerdClient } from '../../adapters/stores/containerd/client.ts'
import { Snapshots } from '../../adapters/stores/containerd/snapshots.ts'
import { criNamespace } from '../../adapters/stores/containerd/timed-pins.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { chainedLayers } from '../../images/prefetch/plan/layers.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import type { NeededPart } from '../../mirror/wiring/servable-build.ts'

/** Finds the layers whose snapshot the node has, because containerd does not download those. */
export function unpackedLayers(store: NodeConfig['store'], manifests: PeerNetwork['manifests']) {
  const client = store.type === 'containerd' ? new ContainerdClient(store.socket) : undefined
  let snapshotter: Promise<string | undefined> | undefined
  return {
    /** @throws StarlingError STORE_UNAVAILABLE */
    async of({ repository }: BlobName, parts: readonly NeededPart[]): Promise<ReadonlySet<string>> {
      const read = (kind: NeededPart['kind']) => {
        const { registry = '', digest } = parts.find((part) => part.kind === kind) ?? {}
        return (
          digest &&
          manifests.read({ registry, repository, digest, kind: kind === 'config' ? 'blobs' : 'manifests' })
        )
      }
      const [manifest, config] = await Promise.all([read('manifest'), read('config')])
      const unpacked = new Set<string>()
      if (!client || !manifest || !config) return unpacked
      // Every pod has a sandbox in CRI's default snapshotter.
      snapshotter ??= client
        .containers(criNamespace, ['labels."io.cri-containerd.kind"==sandbox'])
        .then(([first]) => first?.snapshotter)
      const name = await snapshotter
      for (const { digest, chainId } of chainedLayers(manifest, config, hostPlatform()) ?? []) {
        if (!name || !(await new Snapshots(client, name).has(chainId))) break
        unpacked.add(digest)
      }
      return unpacked
    },
    [Symbol.dispose]: () => client?.close(),
  }
}
