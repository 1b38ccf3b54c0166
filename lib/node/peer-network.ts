import { hashPrivate } from '../base/config/private-names.ts'
import { merge } from '../base/core/compose.ts'
import { describeError } from '../base/core/errors.ts'
import type { Service } from '../base/core/ports.ts'
import { ServiceStack } from '../base/system/service-stack.ts'
import { avoidedView } from '../mirror/wiring/avoided-peers.ts'
import { withoutCarriers } from '../mirror/wiring/carriers.ts'
import type { PeerNetwork, PeerNetworkOptions } from '../mirror/wiring/peer-network-parts.ts'
import { type ContentStage, createContent } from './network-stages/content.ts'
import { createNetworkContext } from './network-stages/context.ts'
import { createLookupServices, type LookupsStage } from './network-stages/lookups.ts'
import { createPeers, type PeersStage } from './network-stages/peers.ts'
import { createTransferServices, type TransfersStage } from './network-stages/transfers.ts'
import { createUpkeep, type UpkeepStage } from './network-stages/upkeep.ts'

type Parts = PeersStage & ContentStage & TransfersStage & LookupsStage & UpkeepStage

/** Creates the parts and connects their events. Opens nothing before `start`. */
export async function createPeerNetwork(options: PeerNetworkOptions): Promise<PeerNetwork> {
  const context = createNetworkContext(options)
  const peers = await createPeers(context)
  const content = await createContent(context, peers)
  const transfers = createTransferServices(context, merge(peers, content))
  const lookups = await createLookupServices(context, merge(peers, content, transfers))
  const upkeep = createUpkeep(context, merge(peers, content, transfers))
  const parts = merge(peers, content, transfers, lookups, upkeep)
  return merge(interfaceOf(options, parts), lifecycleOf(options, parts))
}

/** The services stop in the reverse order of their start. */
function lifecycleOf({ carriers, log }: PeerNetworkOptions, parts: Parts): Service {
  const { store, sources, tags } = parts
  const services = new ServiceStack(log)
  return {
    async start() {
      await services.start(parts.attestations, parts.quarantine, parts.revocations, parts.host, parts.udp)
      await services.start(parts.membership, parts.catalog, parts.integrity)
      await services.start(parts.imageAccess, tags.notes, tags.hints, tags.declarations, sources.rates)
      await services.start(sources.readAhead.spools, parts.portRecheck, {
        start: () =>
          store.start(withoutCarriers(carriers, parts.onStoreChange), (image) => tags.notes.rewritten(image)),
        stop: () => store.stop(),
      })
      // Flights stop first, because they would take the store's closed files for cancelled downloads.
      await services.start(parts.flights)
      parts.startUpkeep()
    },
    async stop() {
      parts.stopUpkeep()
      await services.stop()
      parts.retention?.stop()
      sources.manifests.close()
    },
  }
}

function interfaceOf({ clock, log }: PeerNetworkOptions, parts: Parts): Omit<PeerNetwork, keyof Service> {
  const { membership, catalog, imageAccess, tags } = parts
  const { selector, manifests } = parts.sources
  return {
    bypassedTags: parts.bypassedTags,
    host: parts.host,
    udp: parts.udp,
    membership,
    catalog,
    store: parts.store,
    integrity: parts.integrity,
    quarantine: parts.quarantine,
    flights: parts.flights,
    imageAccess,
    control: parts.control,
    heard: parts.heard,
    manifests,
    machineTags: parts.machineTags,
    tags,
    applySettings(next) {
      parts.setTransferLimits(next.config)
      catalog.setMirrors(next.mirrors)
      imageAccess.settingsChanged()
      tags.notes.update()
      const privateHash = hashPrivate(next.config.access)
      membership.setFacts({ privateHash, zone: next.config.node.zone })
    },
    order: (members) => selector.order(members),
    avoidedOf: (peerId) => avoidedView(selector.penaltyOf(peerId), clock),
    starvedAtMs: () => selector.starvedAtMs,
    silence: () => selector.sources.peers.silence(clock.monotonicMs()),
    hasInventory: parts.hasInventory,
    async leave() {
      await membership
        .leave()
        .catch((error) => log.warn({ error: describeError(error) }, 'cannot announce the departure to peers'))
    },
  }
}
