// Connects the writing and the verification of kept copies with the store, the catalog and the registries.

import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import type { KeptImage } from '../../base/core/kept-image.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import { byDigest } from '../../mirror/access/verdict.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { claimBlobs } from './completion.ts'
import { CopyCheck } from './copy-check.ts'
import { CopyWriter, type CopyWriterOptions } from './copy-writer.ts'
import type { KeepCluster } from './plan/cluster.ts'
import type { RegistryState } from './plan/policy.ts'

export interface KeepStoreOptions
  extends Pick<CopyWriterOptions, 'config' | 'local' | 'priority' | 'isPulled' | 'isPrefetching'> {
  readonly network: () => PeerNetwork | undefined
  readonly cluster: () => KeepCluster | undefined
  readonly registryClient: RegistryClient
  readonly clock: Clock
  readonly log: Logger
}

export function keepStore(options: KeepStoreOptions) {
  const { config, network, cluster, registryClient } = options
  const nameOf = (image: KeptImage) => byDigest(image, image.digest)
  const isOpen = (image: KeptImage) => network()?.imageAccess.images.accessOf(nameOf(image)).isOpen === true
  // No pod pulls into an image layout.
  const isPrivate = (image: KeptImage) => config().store.type === 'containerd' && !isOpen(image)
  const reader = () => network()?.store.reader()
  const check = new CopyCheck({ ...options, reader, discard: (digest) => writer.discard(digest) })
  const writer: CopyWriter = new CopyWriter({
    ...options,
    reader,
    isPrivate,
    readManifest: async ({ registry, repository }, digest) =>
      network()?.manifests.read({ registry, repository, digest }),
    isOffered: (registry, digest) => network()?.catalog.hasLocal(registry, digest) === true,
    isOnPeer: (registry, digest) => Boolean(network()?.catalog.findHolders(registry, digest, 1).holders),
    registryOf: (image) =>
      config().transfer.metered || image.isImport || !isOpen(image) ? undefined : registryClient,
    claim: (image, digests, signal) =>
      claimBlobs(
        image,
        digests,
        { cluster, announce: (marks) => network()?.catalog.setMarks(marks, 'keep-claims') },
        signal,
      ),
    verify(digests) {
      check.suspect(digests)
      return check.run()
    },
  })
  return {
    writer,
    check,
    isPrivate,
    async checkRegistry(image: KeptImage): Promise<RegistryState> {
      // The operator may know of a fault that Starling's own request does not show.
      if (network()?.tags.declarations.has(image.registry)) return 'down'
      if ((await registryClient.allHostsOf(image.registry))?.length === 0) return 'none'
      const state = await registryClient.checkOutage(nameOf(image), 'usual')
      return state === 'up' || state === 'limited' ? 'up' : 'down'
    },
  }
}
