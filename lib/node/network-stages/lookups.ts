import { mirrorEndpoint } from '../../base/config/mirror-url.ts'
import { complete } from '../../base/core/compose.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import type { Reference } from '../../base/core/reference.ts'
import { createLayerRetention } from '../../images/retain/layer-retention.ts'
import { createRegistryControl } from '../../mirror/routing/control.ts'
import { watchOffline } from '../../mirror/routing/offline.ts'
import { carrierHooks } from '../../mirror/wiring/carriers.ts'
import { createImageNames } from '../image-names.ts'
import type { ContentStage } from './content.ts'
import type { NetworkContext } from './context.ts'
import type { PeersStage } from './peers.ts'
import type { TransfersStage } from './transfers.ts'

/** While the store is being listed, peers are asked to retry; after this time it may be unreachable. */
const maxListingMs = 10_000

/** Creates the control that handles the registry API's lookups, and keeps its services up to date with the store. */
export async function createLookupServices(
  { options, filter }: NetworkContext,
  parts: PeersStage & ContentStage & TransfersStage,
) {
  const { config, settings, clock, log, metrics } = options
  const { rpc, membership, catalog, store, integrity, quarantine, sources, flights } = parts
  const { tagRules, machineTags, tagSource, tags, imageAccess } = createImageNames(options, {
    catalog,
    membership,
    manifests: sources.manifests,
    quarantine,
    rpc,
    store,
  })
  const retention = await createLayerRetention(config, complete(options, { catalog, filter }))
  const createdMs = clock.monotonicMs()
  let hasInventory = false
  const bypassedTags = new Set<Reference>()
  const control = createRegistryControl(
    complete(carrierHooks(options.carriers, imageAccess.requests, [tagSource, options.observer]), {
      bypassedTags,
      quarantine,
      flights,
      catalog,
      membership,
      mirrors: () => settings.current().mirrors,
      tagRules,
      access: imageAccess.requests,
      witnesses: imageAccess.images.witnesses,
      tags,
      tagSource,
      filter,
      selector: sources.selector,
      readAhead: sources.readAhead,
      unfinished: options.unfinished,
      justFetched: sources.manifests.justFetched,
      beforeLookup: (name, query) => retention?.requested(name, query),
      ownEndpoint: mirrorEndpoint(config.registry.listen),
      isOffline: watchOffline(options.upstream, clock, () => parts.link.downSinceMs()),
      clock,
      log: log.child({ part: 'registry' }),
      metrics,
      // After a restart, peers still list this node's blobs and request them immediately.
      isListing: () => !hasInventory && clock.monotonicMs() - createdMs < maxListingMs,
      onMissing: () => parts.audit(),
      onDamaged: (digest) => integrity.damaged(digest),
      onVerified: (digest) => integrity.verified(digest),
    }),
  )

  async function onStoreChange(change: StoreChange): Promise<void> {
    imageAccess.storeChanged(change)
    // Before the catalog, so that no peer sees an imported tag without its note.
    tags.storeChanged(change)
    await catalog.applyStoreChange(change)
    retention?.stored(change)
    integrity.storeChanged(change)
    sources.storeChanged(change)
    flights.storeChanged(change)
    tagSource.storeChanged(change)
    options.observer.stored(change)
    if (change.type !== 'snapshot') return
    hasInventory = true
    options.registry.setSource(store.source())
  }

  return {
    machineTags,
    tags,
    imageAccess,
    retention,
    bypassedTags,
    control,
    onStoreChange,
    hasInventory: () => hasInventory,
  }
}

export type LookupsStage = Awaited<ReturnType<typeof createLookupServices>>
