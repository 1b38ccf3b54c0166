import { rightsOf } from '../../base/core/client.ts'
import { complete, merge } from '../../base/core/compose.ts'
import type { NetworkObserver } from '../../mirror/wiring/peer-network-parts.ts'
import { Mirror } from '../mirror.ts'
import { combineObservers } from '../observer.ts'
import type { NodeContext } from './context.ts'
import type { CopiersStage } from './copiers.ts'
import type { IdentityStage } from './identity.ts'
import type { ImportsStage } from './imports.ts'
import type { MonitorsStage } from './monitors.ts'
import type { SettingsStage } from './settings.ts'

/** The results of all stages before the mirror. */
export type NodeParts = IdentityStage & SettingsStage & ImportsStage & MonitorsStage & CopiersStage

/**
 * The names of the parts that must receive the peer network's events: each part that has a method of `NetworkObserver`, or a property
 * `observer`. It omits the parts to which `others` in `createObserver` passes the events.
 */
type Observing =
  | 'others'
  | Exclude<
      keyof {
        [Name in keyof NodeParts as keyof NodeParts[Name] & (keyof NetworkObserver | 'observer') extends never
          ? never
          : Name]: unknown
      },
      'clusterImports' | 'pod'
    >

/** Passes the events of each peer network to the features. */
function createObserver({ exporter }: NodeContext, parts: NodeParts): NetworkObserver {
  const { clusterImports } = parts
  const others: Pick<NetworkObserver, 'stored' | 'connected' | 'requested'> = {
    stored(change) {
      clusterImports.stored(change)
      parts.pod.stored(change)
      // Containerd may have restarted with a different configuration.
      if (change.type === 'snapshot') void parts.containerd.look()
    },
    connected(loadNetwork) {
      parts.spread.use(loadNetwork)
      clusterImports.connected(loadNetwork.rpc)
    },
    requested(report) {
      parts.requests.add(report)
      exporter.requested(report)
      const { status, registry, path } = report
      if (rightsOf(report).downloadsForNode && status === 404 && registry !== undefined)
        parts.upstream.missed(registry, path)
    },
  }
  const { priority, kept, prefetch, activity, lazyCopies } = parts
  const keepers = { priority, kept: kept.observer, prefetch }
  const rest = { activity: activity.observer, lazyCopies, others }
  merge(keepers, rest) satisfies Record<Observing, unknown>
  return combineObservers(Object.values(keepers), Object.values(rest))
}

/** Creates the mirror, which runs the registry API and a peer network. */
export function createMirror(context: NodeContext, parts: NodeParts): Mirror {
  const { role, discoverPeers, listPods, readNamespace } = context.options
  const { settings, agent } = parts
  const mirror = new Mirror({
    settings: settings.current(),
    async updateHostsToml(wanted) {
      await parts.hosts.write(wanted)
      await parts.registryClient.recheckUnknownHosts()
    },
    parts: complete(context.common, {
      role,
      addPeers: async (resolved) =>
        resolved.concat(agent?.peers() ?? (await discoverPeers?.(resolved)) ?? []),
      credentials: parts.credentials,
      settings,
      upstream: parts.upstream,
      registryClient: parts.registryClient,
      listPods,
      readNamespace,
      isSelfRevoked: parts.isSelfRevoked,
      cloneGuard: parts.cloneGuard,
      importedBuild: (name) => parts.clusterImports.reconciler.buildOf(name),
      trustChanged: () => settings.reload(),
      keepsLayers: parts.containerd.keepsLayers,
      carriers: parts.repair.carriers,
      unfinished: () => parts.prefetch.unfinished(),
      observer: createObserver(context, parts),
    }),
  })
  context.late.mirror.provide(mirror)
  return mirror
}
