import { complete, merge } from '../../base/core/compose.ts'
import { createImageUses } from '../../images/copies/image-uses.ts'
import { PullPriority } from '../../images/copies/pull-priority.ts'
import { createListPuller } from '../../images/import/list-puller.ts'
import { createKeptImages } from '../../images/keep/keep.ts'
import { LazyCopies } from '../../images/lazy/lazy-copies.ts'
import { NodePrefetch } from '../../images/prefetch/prefetch.ts'
import { createNodeRepair } from '../../images/repair/repair.ts'
import { createNodeSpread } from '../../images/spread/spread.ts'
import type { NodeContext } from './context.ts'
import type { IdentityStage } from './identity.ts'
import type { ImportsStage } from './imports.ts'
import type { MonitorsStage } from './monitors.ts'
import type { SettingsStage } from './settings.ts'

/** Creates the features that copy images outside a pull. */
export function createCopiers(
  { common, ports, options, late, network }: NodeContext,
  parts: IdentityStage & SettingsStage & ImportsStage & MonitorsStage,
) {
  const { settings, currentConfig, registryClient, activity, clusterImports } = parts
  const spread = createNodeSpread(
    complete(common, {
      settings,
      credentials: parts.credentials,
      network,
      upstream: parts.upstream,
      registryClient,
      transfers: activity.transfers,
      declaredDigest: (name) => clusterImports.reconciler.buildOf(name)?.digest,
      peerPuller: () => createListPuller(currentConfig()),
      emit: (event) => activity.events.add(event),
      limitDownloads: (rate) => late.mirror.get().limitDownloads(rate),
      serverCa: parts.server?.serverCa,
    }),
  )
  const priority = new PullPriority(common.clock, () => network()?.flights.hasRoles() === true)
  const uses = createImageUses(currentConfig, common)
  const copying = merge(ports, { priority, uses, settings, network, listPods: options.listPods })
  const prefetch = new NodePrefetch(complete(copying, { onUsed: (bytes) => activity.count('peers', bytes) }))
  const kept = createKeptImages(
    complete(copying, {
      imports: () => clusterImports.reconciler.entries(),
      isRemoving: (digest) => clusterImports.reconciler.isRemoving(digest),
      readNamespace: options.readNamespace,
      role: parts.agent && options.role,
      prefetch,
      registryClient,
    }),
  )
  late.kept.provide(kept)
  const lazyCopies = new LazyCopies(complete(copying, { config: currentConfig }))
  const repair = createNodeRepair(
    complete(copying, {
      config: currentConfig,
      registryClient,
      upstream: parts.upstream,
    }),
  )
  return { spread, priority, prefetch, kept, lazyCopies, repair }
}

export type CopiersStage = ReturnType<typeof createCopiers>
