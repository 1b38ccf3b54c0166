// Connects prefetching with the catalog, the member list, the access rules, the mirror and the Kubernetes API.

import { createPodClient } from '../../adapters/kubernetes/node-api.ts'
import { imageParts } from '../../base/archive/image-parts.ts'
import type { NodeSettings } from '../../base/config/settings-watcher.ts'
import { offerFilter } from '../../base/config/tag-policy.ts'
import type { CatalogMark, CatalogService } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { Digest } from '../../base/core/digest.ts'
import { bytesLeftAfter, lacksInodes } from '../../base/core/disk-space.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import { isReachable } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { ListPods } from '../../base/core/pods.ts'
import type { Clock, Logger, Metrics, Subscribable } from '../../base/core/ports.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { byDigest } from '../../mirror/access/verdict.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { openBackgroundReader } from '../copies/background.ts'
import { imageDisks } from '../copies/disk-watch.ts'
import type { PullPriority } from '../copies/pull-priority.ts'
import type { PrefetchCluster } from './plan/cluster.ts'
import { podReader, scaleReader } from './pod-reader.ts'
import { PrefetchService, type PrefetchServiceOptions } from './service.ts'

/** A search for a build's names reads the complete catalog. */
const namesValidMs = 30_000
const maxNamedBuilds = 256

export interface NodePrefetchOptions extends Pick<PrefetchServiceOptions, 'uses' | 'onUsed'> {
  readonly priority: Pick<PullPriority, 'hasOwnPull'>
  readonly settings: Subscribable<NodeSettings>
  readonly network: () => PeerNetwork | undefined
  /** Present if the pod may list pods. */
  readonly listPods?: ListPods | undefined
  readonly clock: Clock
  readonly metrics: Metrics
  readonly log: Logger
}

export type RunningPrefetch = ReturnType<typeof startPrefetch>

/** @throws StarlingError USAGE outside a pod */
export function startPrefetch(socket: string, options: NodePrefetchOptions) {
  const { settings, network, clock } = options
  const config = () => settings.current().config
  const api = createPodClient(process.env)
  const stopped = new AbortController()
  const names = createLru<string, { readonly atMs: number; readonly repositories: string[] }>(maxNamedBuilds)
  let followed: { readonly network: PeerNetwork | undefined; readonly ends: (() => void)[] } | undefined
  /** Valid until the catalog changes. */
  let view: PrefetchCluster | undefined

  /** Replacing one service's marks costs as much as all marks of the node. */
  function marksOf(service: 'prefetch' | 'prefetch-claims' | 'prefetch-pulls') {
    let last: readonly [CatalogService | undefined, string] | undefined
    return (marks: readonly CatalogMark[]) => {
      const [catalog, text] = [network()?.catalog, JSON.stringify(marks)]
      if (last?.[0] !== catalog || last?.[1] !== text) catalog?.setMarks(marks, service)
      last = [catalog, text]
    }
  }

  function repositoriesOf(registry: string, digest: Digest): string[] {
    const [key, atMs] = [`${registry} ${digest}`, clock.monotonicMs()]
    const known = names.get(key)
    if (known !== undefined && atMs - known.atMs < namesValidMs) return known.repositories
    const repositories: string[] = []
    for (const name of network()?.catalog.eachTag() ?? [])
      if (name.registry === registry && name.digest === digest) repositories.push(name.repository)
    names.set(key, { atMs, repositories })
    return repositories
  }

  const service = new PrefetchService({
    ...options,
    socket,
    readPods: podReader(api, process.env.NODE_NAME ?? '', stopped.signal),
    hasOneReplica: scaleReader(api, stopped.signal),
    isSelected: (kind) => config().prefetch?.kinds?.includes(kind) ?? true,
    cluster() {
      const current = network()
      if (current !== followed?.network || !current?.hasInventory()) return undefined
      view ??= { ...prefetchCluster(current, config), repositoriesOf }
      return view
    },
    announce: marksOf('prefetch'),
    claim: marksOf('prefetch-claims'),
    readImage: (build) => readImage(build, network()),
    openPeers: (build, pace, signal) => openBackgroundReader(config(), build, pace, signal),
    contentPath() {
      const source = network()?.store.source()
      return source?.kind === 'containerd' ? source.contentPath : undefined
    },
    announcePull: marksOf('prefetch-pulls'),
    listDownloads: async () => network()?.flights.list() ?? [],
    hasFlights: () => network()?.flights.hasRoles() === true,
    async spareBytes() {
      const disk = await imageDisks(network()?.store.source())
      if (lacksInodes(disk) || lacksInodes(disk?.snapshots)) return 0
      return disk && bytesLeftAfter(disk, config().diskLimits.admit, 0)
    },
    mayCrossZones: () => !config().transfer.metered,
    isInImage: (registry, digest) => network()?.catalog.localOrigin(registry, digest).heldIn.length !== 0,
    isPulling: () => options.priority.hasOwnPull(),
  })

  /** Subscribes to the current peer network, if it is a new one. */
  function follow(current = network()): void {
    if (followed !== undefined && followed.network === current) return
    for (const end of followed?.ends ?? []) end()
    const changed = () => {
      view = undefined
      service.changed()
    }
    const ends = current ? [current.catalog.onChanged(changed), current.membership.onChange(changed)] : []
    followed = { network: current, ends }
    changed()
  }

  follow()
  return {
    service,
    follow,
    stop(releases: boolean) {
      stopped.abort()
      for (const end of followed?.ends ?? []) end()
      return service.stop(releases)
    },
  }
}

async function readImage({ registry, repository, digest: root }: BlobName, network: PeerNetwork | undefined) {
  const read = async (digest: Digest, kind: 'manifests' | 'blobs' = 'manifests') =>
    network?.manifests.read({ registry, repository, digest, kind })
  const parts = await imageParts(root, hostPlatform(), read)
  const [manifest, config] = ['manifest', 'config'].map((kind) => parts.find((part) => part.kind === kind))
  if (manifest === undefined || config === undefined) return undefined
  const [manifestBytes, configBytes] = [await read(manifest.digest), await read(config.digest, 'blobs')]
  return manifestBytes && configBytes && ([manifestBytes, configBytes] as const)
}

/** The view caches its lookups of marks. */
export function prefetchCluster(
  { catalog, membership, imageAccess }: PeerNetwork,
  config: () => NodeConfig,
): Omit<PrefetchCluster, 'repositoriesOf'> {
  const { peerId: self, zone } = membership.self().record
  const isNear = (peerId: string) => membership.get(peerId as PeerId)?.record.zone === zone
  const counted = (peers: readonly string[]) => ({ near: peers.filter(isNear).length, all: peers.length })
  return {
    self,
    isNear,
    registries: () => catalog.registries(),
    marked({ registry, repository, text }) {
      const find = catalog.markValues(registry, repository)
      return find(text).filter(({ peerId }) => peerId !== self)
    },
    size: () =>
      counted(membership.members().flatMap(({ state, record }) => (isReachable(state) ? record.peerId : []))),
    holders: (registry, digest) =>
      counted(catalog.findHolders(registry, digest, membership.members().length).peers),
    offers: (registry, digest) => catalog.hasLocal(registry, digest),
    isPublic: (build) => imageAccess.images.accessOf(byDigest(build, build.digest)).isOpen,
    isExcluded: ({ registry, repository }) => offerFilter(config()).excludes(registry, repository),
  }
}
