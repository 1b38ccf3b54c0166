import { offerFilter } from '../../base/config/tag-policy.ts'
import type { RunningMembership } from '../../cluster/membership/options.ts'
import type { FlightsService } from '../../mirror/flights/service.ts'
import type { IntegrityService } from '../../mirror/registry/integrity/service.ts'
import type { SourceSelector } from '../../mirror/routing/source-selector.ts'
import type { PeerNetworkOptions } from '../../mirror/wiring/peer-network-parts.ts'
import { Late } from '../late.ts'

/** All of a peer network's dependency cycles. */
function createCycles() {
  return {
    /** Membership runs over the transport, which needs each member's record. */
    membership: new Late<RunningMembership>('the membership'),
    /** The integrity service withdraws blobs from the catalog, which must not announce them again. */
    integrity: new Late<IntegrityService>('the integrity service'),
    /** The selector reads the catalog and the quarantine and uses the transport. All three need its view of the peers. */
    selector: new Late<SourceSelector>('the source selector'),
    /** Flights use the catalog and the selector, which both need to know whether downloads are running. */
    flights: new Late<FlightsService>('the flights service'),
  }
}

/** Creates the values that every stage of `createPeerNetwork` receives. */
export function createNetworkContext(options: PeerNetworkOptions) {
  return {
    options,
    /** The credentials when the network was created. Later certificates have the same identity. */
    identity: options.credentials.current(),
    filter: offerFilter(options.config),
    late: createCycles(),
  }
}

export type NetworkContext = ReturnType<typeof createNetworkContext>
