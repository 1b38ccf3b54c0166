import { complete } from '../../base/core/compose.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { createNodeFlights } from '../../mirror/flights/create.ts'
import { createQuarantine } from '../../mirror/routing/quarantine/service.ts'
import { createSources } from '../../mirror/wiring/sources.ts'
import type { ContentStage } from './content.ts'
import type { NetworkContext } from './context.ts'
import type { PeersStage } from './peers.ts'

/** Creates the services that select the source of a blob, and that share its download. */
export function createTransferServices(
  { options, identity, filter, late }: NetworkContext,
  parts: PeersStage & ContentStage,
) {
  const { config, credentials, settings, clock, log, metrics } = options
  const { host, rpc, membership, catalog, store, integrity } = parts
  let current = config
  const quarantine = createQuarantine({
    dataDir: config.dataDir,
    rpc,
    connector: host,
    clock,
    metrics,
    lengthMs: () => current.transfer.quarantineMs,
    nameOf: (peerId) => membership.get(peerId)?.record.name ?? peerId,
    reverify: (digest) => integrity.reverify(digest),
    changed(peerId, state) {
      // A peer that leaves quarantine starts without its earlier penalties.
      if (state === 'out') late.selector.get().sources.peers.forget(peerId)
    },
    log: log.child({ part: 'quarantine' }),
  })
  const sources = createSources(
    options,
    complete({
      catalog,
      membership,
      quarantine,
      heard: parts.heard,
      rpc,
      store,
      credentials,
      roundTripMs: parts.roundTripMs,
      downloads: () => late.flights.get(),
      limits: () => current,
      settings: () => ({
        stallTimeoutMs: current.registry.stallTimeoutMs,
        isMetered: current.transfer.metered,
      }),
    }),
  )
  late.selector.provide(sources.selector)
  const flights = createNodeFlights(
    complete({
      peerId: identity.peerId,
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
      datagrams: parts.datagrams.flights,
      rpc,
      maxConcurrentUploads: () => current.transfer.upload.atOnce,
      isWithheld: (digest) => integrity.isWithheld(digest),
      spoolOf: (digest) => sources.readAhead.spools.get(digest),
      sources: sources.selector,
    }),
  )
  late.flights.provide(flights)
  function setTransferLimits(next: NodeConfig): void {
    current = next
  }
  return { quarantine, sources, flights, setTransferLimits }
}

export type TransfersStage = ReturnType<typeof createTransferServices>
