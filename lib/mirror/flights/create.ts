import { type CatalogService, isMirrored, type MembershipService } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { OfferFilter } from '../../base/core/reference.ts'
import type { Settings } from '../../base/core/settings.ts'
import type { FlightMemory, FlightsOptions } from './options.ts'
import { createFlightsService, type FlightsService } from './service.ts'

type Derived = 'self' | 'members' | 'memberOf' | 'registriesOf' | 'isNamed' | 'isEnabled' | 'hasLocal'

export interface FlightsParts extends Omit<FlightsOptions, Derived | 'settings'> {
  readonly peerId: PeerId
  readonly membership: MembershipService
  readonly catalog: CatalogService
  readonly settings: Settings
  readonly config: NodeConfig
  readonly filter: OfferFilter
  readonly memory: FlightMemory
}

/** Creates the flights service from a node's membership, catalog and settings. */
export function createNodeFlights(parts: FlightsParts): FlightsService {
  const { membership, catalog, settings, config, filter, memory } = parts
  // The reload that has restarted the network may exclude a download in progress.
  for (const [text, { key, repository }] of memory.roles)
    if (filter.excludes(key.registry, repository)) memory.roles.delete(text)
  return createFlightsService({
    ...parts,
    self: parts.peerId,
    members: () => membership.members(),
    memberOf: (peerId) => membership.get(peerId),
    registriesOf: (peerId) => membership.registriesOf(peerId),
    isNamed: (registry) => settings.current().mirrors.names.includes(registry),
    isEnabled: (registry) =>
      isMirrored(settings.current().mirrors, registry) && settings.current().flights?.(registry) !== false,
    hasLocal: (registry, digest) => catalog.hasLocal(registry, digest),
    settings: { patienceMs: config.flightPatienceMs },
    log: parts.log.child({ part: 'flights' }),
  })
}
