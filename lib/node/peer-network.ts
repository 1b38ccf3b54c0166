import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import { createStore } from '../adapters/stores/create-store.ts'
import { mirrorEndpoint } from '../base/config/mirror-url.ts'
import { hashPrivate } from '../base/config/private-names.ts'
import { offerFilter } from '../base/config/tag-policy.ts'
import { transferOf } from '../base/config/transfer-section.ts'
import type { StoreChange } from '../base/core/content-store.ts'
import { describeError } from '../base/core/errors.ts'
import { isReachable, readsPairedDatagrams } from '../base/core/peer.ts'
import type { PeerId } from '../base/core/peer-id.ts'
import type { Reference } from '../base/core/reference.ts'
import { resolveConfig } from '../base/core/resolved-config.ts'
import { splitDatagrams } from '../base/core/split-datagrams.ts'
import { ServiceStack } from '../base/system/service-stack.ts'
import { every } from '../base/system/ticker.ts'
import { preferConnected } from '../cluster/catalog/partners.ts'
import { createCatalogService } from '../cluster/catalog/service.ts'
import type { RunningMembership } from '../cluster/membership/options.ts'
import { othersIn } from '../cluster/network/addresses.ts'
import { ConnectionFailures } from '../cluster/network/connection-failures.ts'
import { createHost } from '../cluster/network/host.ts'
import { LinkWatch } from '../cluster/network/link-watch.ts'
import { PeerAddresses } from '../cluster/network/peer-addresses.ts'
import { allowForDistance } from '../cluster/network/rpc-distance.ts'
import { createUdpTransport } from '../cluster/network/udp-transport.ts'
import { GoneMembers } from '../cluster/peers/gone-members.ts'
import { AttestationStore } from '../cluster/trust/attestation-store.ts'
import { createExpulsion } from '../cluster/trust/expulsion.ts'
import { createRevocationGossip } from '../cluster/trust/revocation-gossip.ts'
import { withImportedTags } from '../images/import/import-facts.ts'
import { createLayerRetention } from '../images/retain/layer-retention.ts'
import { loadVersion } from '../mirror/activity/load.ts'
import { createNodeFlights } from '../mirror/flights/create.ts'
import { flightsVersion } from '../mirror/flights/planner/messages.ts'
import { createIntegrityService } from '../mirror/registry/integrity/service.ts'
import { createRegistryControl } from '../mirror/routing/control.ts'
import { LastSeen } from '../mirror/routing/last-seen.ts'
import { watchOffline } from '../mirror/routing/offline.ts'
import { createQuarantine } from '../mirror/routing/quarantine/service.ts'
import { withLatestTags } from '../mirror/tags/latest-tags.ts'
import { avoidedView } from '../mirror/wiring/avoided-peers.ts'
import { carrierHooks, withoutCarriers } from '../mirror/wiring/carriers.ts'
import type { PeerNetwork, PeerNetworkOptions } from '../mirror/wiring/peer-network-parts.ts'
import { createPortRecheck } from '../mirror/wiring/port-recheck.ts'
import { createSources, type NodeSources } from '../mirror/wiring/sources.ts'
import { createImageNames } from './image-names.ts'
import { followCredentials, followMembers } from './member-events.ts'
import { createNodeMembership, refreshAddresses } from './node-membership.ts'
import { throttledAudit } from './store-audit.ts'

const datagramVersions = { flights: flightsVersion, activity: loadVersion }
const sweepIntervalMs = 30_000
/** The polling interval for the machine's addresses. */
const addressesIntervalMs = 2_000
/** While the store is being listed, peers are asked to retry; after this time it may be unreachable. */
const maxListingMs = 10_000

/** Creates the parts and connects their events. Opens nothing before `start`. */
export async function createPeerNetwork(options: PeerNetworkOptions): Promise<PeerNetwork> {
  const { config, credentials, settings, registry, clock, rng, log, metrics } = options
  const set = credentials.current()
  const connectionFailures = new ConnectionFailures(clock)
  const common = { clock, metrics, rng, credentials, connectionFailures, listen: config.p2p.listen }
  const certificate = new X509Certificate(set.serving.certPem)
  const addresses = new PeerAddresses({
    ...config.p2p,
    hints: { others: othersIn(config), isNamed: (host) => certificate.checkIP(host) !== undefined },
  })
  const filter = offerFilter(config)

  const attestations = new AttestationStore({ ...common, logger: log, dataDir: config.dataDir })
  const host = createHost({ ...common, attestations, logger: log.child({ part: 'network' }) })
  const roundTripMs = (peerId: PeerId): number => selector.roundTripMs(peerId)
  const rpc = allowForDistance(host, roundTripMs)
  const udp = createUdpTransport({
    ...common,
    attestations,
    enabled: config.p2p.udp,
    readsPaired: (peerId) => readsPairedDatagrams(membership.get(peerId)),
    logger: log.child({ part: 'datagrams' }),
  })
  const heard = new LastSeen(clock)
  const isLive = (peerId: PeerId) => {
    const state = membership.get(peerId)?.state
    return state !== undefined && isReachable(state)
  }
  const recordOf = (peerId: PeerId) => membership.get(peerId)?.record
  const datagrams = splitDatagrams(addresses.listenTo(heard.listenTo(udp), recordOf), datagramVersions)
  const membership: RunningMembership = await createNodeMembership(options, {
    host,
    rpc,
    attestations,
    addresses,
    datagrams: datagrams.membership,
  })
  options.observer.connected({ membership, datagrams: datagrams.activity, rpc })
  const store = await createStore({ ...options, filter })
  const audit = throttledAudit(store, clock, log)
  const announced = createCatalogService({
    bus: host,
    rpc,
    clock,
    rng,
    logger: log,
    metrics,
    peerId: set.peerId,
    privateKey: set.identityPrivateKey,
    isAttested: (peerId) => attestations.isAttested(peerId),
    partners: (registry, isCatchingUp) => {
      const all = membership
        .members()
        .filter((member) => !member.self && isReachable(member.state))
        .map((member) => member.record.peerId)
        .filter((peerId) => membership.registriesOf(peerId)?.includes(registry) ?? true)
      return preferConnected(all, new Set(host.connections().map(({ peerId }) => peerId)), isCatchingUp, rng)
    },
    filter,
    flights: {
      hasRoles: (): boolean => flights.hasRoles(),
      // Two holders are enough to seed a flight, and the catalog still lists the blob if one of them fails.
      hasEnoughHolders: (name, digest): boolean =>
        selector
          .candidatesFor(name, digest)
          .candidates.filter(({ peer }) => selector.isHealthyAndNear(peer.peerId)).length >= 2,
    },
    isWithheld: (digest) => integrity.isWithheld(digest),
    dataDir: config.dataDir,
    memoryPath: join(config.dataDir, 'catalog'),
    mirrors: settings.current().mirrors,
  })
  const isCurrent = (name: string) => settings.current().tagRules?.(name).resolve === 'current'
  const catalog = withImportedTags(withLatestTags(announced, isCurrent), options.importedBuild)
  const integrity = createIntegrityService({
    dataDir: config.dataDir,
    inspect: (digest) => registry.inspect(digest),
    catalog,
    recheckMs: Math.min(30_000, config.auditIntervalMs),
    clock,
    log: log.child({ part: 'integrity' }),
    metrics,
  })
  let transfer = transferOf(config)
  let { stallTimeoutMs } = config.registry
  const link = new LinkWatch({ host: () => addresses.own[0]?.host, clock })
  const quarantine = createQuarantine({
    dataDir: config.dataDir,
    rpc,
    connector: host,
    clock,
    metrics,
    lengthMs: () => transfer.quarantineMs,
    nameOf: (peerId) => membership.get(peerId)?.record.name ?? peerId,
    reverify: (digest) => integrity.reverify(digest),
    changed(peerId, state) {
      // A peer that leaves quarantine starts without its earlier penalties.
      if (state === 'out') selector.sources.peers.forget(peerId)
    },
    log: log.child({ part: 'quarantine' }),
  })
  const sources: NodeSources = createSources(options, {
    catalog,
    membership,
    quarantine,
    heard,
    rpc,
    store,
    credentials,
    roundTripMs,
    downloads: () => flights,
    transfer: () => transfer,
    settings: () => ({ stallTimeoutMs, isMetered: transfer.metered === true }),
  })
  const { selector, manifests, readAhead } = sources
  const flights = createNodeFlights({
    peerId: set.peerId,
    membership,
    catalog,
    settings,
    config,
    store,
    filter,
    clock,
    log,
    metrics,
    memory: options.flightMemory,
    datagrams: datagrams.flights,
    rpc,
    maxConcurrentUploads: () => transfer.upload.atOnce,
    isWithheld: (digest) => integrity.isWithheld(digest),
    spoolOf: (digest) => readAhead.spools.get(digest),
    sources: selector,
  })
  const names = createImageNames(options, {
    catalog,
    membership,
    manifests,
    quarantine,
    rpc,
    store,
    askHolder: (holder, blob) => sources.rates.askHolder(holder, blob),
  })
  const { tagRules, machineTags, tagSource, tags, imageAccess } = names
  const retention = await createLayerRetention(config, { ...options, catalog, filter })
  const createdMs = clock.monotonicMs()
  const bypassedTags = new Set<Reference>()
  const control = createRegistryControl({
    bypassedTags,
    upstream: options.upstream,
    quarantine,
    flights,
    catalog,
    membership,
    mirrors: () => settings.current().mirrors,
    tagRules,
    access: imageAccess.requests,
    tags,
    tagSource,
    filter,
    selector,
    readAhead,
    unfinished: options.unfinished,
    beforeLookup: (name, query) => retention?.requested(name, query),
    ownEndpoint: mirrorEndpoint(config.registry.listen),
    isOffline: watchOffline(options.upstream, clock, () => link.downSinceMs()),
    clock,
    log: log.child({ part: 'registry' }),
    metrics,
    // After a restart, peers still list this node's blobs and request them immediately.
    isListing: () => !hasInventory && clock.monotonicMs() - createdMs < maxListingMs,
    ...carrierHooks(options.carriers, imageAccess.requests, [tagSource, options.observer]),
    onMissing: () => audit(),
    onDamaged: (digest) => integrity.damaged(digest),
    onVerified: (digest) => integrity.verified(digest),
  })

  let hasInventory = false
  const timers: (() => void)[] = []
  const expelRevoked = createExpulsion({ self: set.peerId, membership, catalog, host, attestations, log })
  const gone = new GoneMembers({ membership, catalog, host, clock, log })
  attestations.setLiveness(isLive)
  const unsubscribers = [
    addresses.follow(host),
    followCredentials(credentials, set, membership, expelRevoked),
    followMembers({ membership, catalog, host, gone, selector, flights, observer: options.observer }),
  ]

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
    registry.setSource(store.source())
  }

  const revocations = createRevocationGossip({
    credentials,
    rpc,
    connector: host,
    file: config.trust.revocations,
    changed: options.trustChanged,
    log: log.child({ part: 'revocations' }),
    metrics,
  })
  const portRecheck = createPortRecheck({
    peers: selector.sources.peers,
    membership,
    credentials,
    clock,
    rng,
  })
  const services = new ServiceStack(log)

  return {
    bypassedTags,
    host,
    udp,
    membership,
    catalog,
    store,
    integrity,
    quarantine,
    flights,
    imageAccess,
    control,
    heard,
    manifests,
    machineTags,
    tags,
    applySettings(next) {
      transfer = transferOf(next.config)
      stallTimeoutMs = next.config.registry.stallTimeoutMs
      catalog.setMirrors(next.mirrors)
      imageAccess.settingsChanged()
      tags.notes.update()
      membership.setFacts({
        privateHash: hashPrivate(resolveConfig(next.config).access),
      })
    },
    order: (members) => selector.order(members),
    avoidedOf: (peerId) => avoidedView(selector.penaltyOf(peerId), clock),
    starvedAtMs: () => selector.starvedAtMs,
    silence: () => selector.sources.peers.silence(clock.monotonicMs()),
    hasInventory: () => hasInventory,
    async start() {
      await services.start(attestations, quarantine, revocations, host, udp, membership, catalog, integrity)
      await services.start(imageAccess, tags.notes, tags.hints, tags.declarations, sources.rates)
      await services.start(readAhead.spools, portRecheck, {
        start: () => store.start(withoutCarriers(options.carriers, onStoreChange)),
        stop: () => store.stop(),
      })
      // Flights stop first, because they would take the store's closed files for cancelled downloads.
      await services.start(flights)
      expelRevoked(credentials.current())
      timers.push(
        every(config.auditIntervalMs, () => audit(true)),
        every(sweepIntervalMs, () => gone.sweep()),
        every(addressesIntervalMs, () => refreshAddresses({ addresses, link, membership, host })),
      )
    },
    async leave() {
      await membership
        .leave()
        .catch((error) => log.warn({ error: describeError(error) }, 'cannot announce the departure to peers'))
    },
    async stop() {
      for (const unsubscribe of unsubscribers) unsubscribe()
      for (const stopTimer of timers.splice(0)) stopTimer()
      await services.stop()
      retention?.stop()
      manifests.close()
    },
  }
}
