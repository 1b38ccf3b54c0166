// Passes the changes of members and of this node's credentials to the parts of a peer network.

import type { CredentialSet, Credentials } from '../base/core/credentials.ts'
import { isReachable } from '../base/core/peer.ts'
import type { GoneMembers } from '../cluster/peers/gone-members.ts'
import { certificateKeyHashOf } from '../cluster/trust/certificate-chain.ts'
import type { SourceSelector } from '../mirror/routing/source-selector.ts'
import type { NetworkObserver, PeerNetwork } from '../mirror/wiring/peer-network-parts.ts'

interface MemberFollowers extends Pick<PeerNetwork, 'membership' | 'catalog' | 'host' | 'flights'> {
  readonly gone: GoneMembers
  readonly selector: SourceSelector
  readonly observer: NetworkObserver
}

/** Returns a function that ends the watch of connections. The other subscriptions end with their services. */
export function followMembers(parts: MemberFollowers): () => void {
  const { membership, catalog, host, gone, selector, flights, observer } = parts
  membership.onChange((change) => {
    const { state, self, record } = change.member
    const { peerId } = record
    // A suspected member remains a holder until it is found stalled or dead.
    const origin = isReachable(state) ? 'live' : 'down'
    if (!self) catalog.setOriginState(peerId, origin, membership.registriesOf(peerId))
    if (state === 'dead') gone.closeConnections(peerId)
    // Refuting a suspicion is no sign of recovery: a peer on a congested link does so repeatedly.
    if (state === 'alive' && change.from !== 'suspect') selector.sources.peers.recovered(peerId)
    flights.memberChanged(change)
    observer.memberChanged(change)
  })
  catalog.onRegistriesChanged((registries) => membership.setRegistries(registries))
  return host.onConnection((peerId, state) => {
    if (state === 'closed' && membership.get(peerId)?.state === 'alive') catalog.connectionLost(peerId)
  })
}

/** Announces each certificate after `first`. Returns a function that unsubscribes. */
export function followCredentials(
  credentials: Credentials,
  first: CredentialSet,
  membership: PeerNetwork['membership'],
  expelRevoked: (next: CredentialSet) => void,
): () => void {
  let servingPem = first.serving.certPem
  return credentials.subscribe((next) => {
    membership.setFacts({ certificateKeyHash: certificateKeyHashOf(next.serving.certPem) })
    if (next.serving.certPem !== servingPem) membership.reannounce()
    servingPem = next.serving.certPem
    expelRevoked(next)
  })
}
