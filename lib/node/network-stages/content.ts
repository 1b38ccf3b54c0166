import { join } from 'node:path'
import { createStore } from '../../adapters/stores/create-store.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import { complete } from '../../base/core/compose.ts'
import { isReachable } from '../../base/core/peer.ts'
import { preferConnected } from '../../cluster/catalog/partners.ts'
import { createCatalogService } from '../../cluster/catalog/service.ts'
import { withImportedTags } from '../../images/import/import-facts.ts'
import { createIntegrityService } from '../../mirror/registry/integrity/service.ts'
import { withLatestTags } from '../../mirror/tags/latest-tags.ts'
import { throttledAudit } from '../store-audit.ts'
import type { NetworkContext } from './context.ts'
import type { PeersStage } from './peers.ts'

function createCatalog(
  { options, identity, filter, late }: NetworkContext,
  { host, rpc, attestations, membership }: PeersStage,
): CatalogService {
  const { config, settings, clock, rng, log, metrics } = options
  const announced = createCatalogService(
    complete({
      bus: host,
      rpc,
      clock,
      rng,
      logger: log,
      metrics,
      peerId: identity.peerId,
      privateKey: identity.identityPrivateKey,
      isAttested: (peerId) => attestations.isAttested(peerId),
      partners: (registry, isCatchingUp) => {
        const all = membership
          .members()
          .filter((member) => !member.self && isReachable(member.state))
          .map((member) => member.record.peerId)
          .filter((peerId) => membership.registriesOf(peerId)?.includes(registry) ?? true)
        return preferConnected(
          all,
          new Set(host.connections().map(({ peerId }) => peerId)),
          isCatchingUp,
          rng,
        )
      },
      filter,
      flights: {
        hasRoles: () => late.flights.get().hasRoles(),
        // Two holders are enough to seed a flight, and the catalog still lists the blob if one of them fails.
        hasEnoughHolders(name, digest) {
          const selector = late.selector.get()
          const { candidates } = selector.candidatesFor(name, digest)
          return candidates.filter(({ peer }) => selector.isHealthyAndNear(peer.peerId)).length >= 2
        },
      },
      isWithheld: (digest) => late.integrity.get().isWithheld(digest),
      dataDir: config.dataDir,
      memoryPath: join(config.dataDir, 'catalog'),
      mirrors: settings.current().mirrors,
      epochs: undefined,
      timers: undefined,
    }),
  )
  const isCurrent = (name: string) => settings.current().tagRules?.(name).resolve === 'current'
  return withImportedTags(withLatestTags(announced, isCurrent), options.importedBuild)
}

/** Creates the local store, the catalog of the cluster's content, and the service that withholds corrupt blobs. */
export async function createContent(context: NetworkContext, peers: PeersStage) {
  const { options, filter, late } = context
  const { config, registry, clock, log, metrics } = options
  const store = await createStore(complete(options, { filter }))
  const audit = throttledAudit(store, clock, log)
  const catalog = createCatalog(context, peers)
  const integrity = createIntegrityService(
    complete({
      dataDir: config.dataDir,
      inspect: (digest) => registry.inspect(digest),
      catalog,
      recheckMs: Math.min(30_000, config.auditIntervalMs),
      clock,
      log: log.child({ part: 'integrity' }),
      metrics,
    }),
  )
  late.integrity.provide(integrity)
  return { store, audit, catalog, integrity }
}

export type ContentStage = Awaited<ReturnType<typeof createContent>>
