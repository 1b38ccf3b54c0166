import type { GossipSub, GossipSubComponents } from '@chainsafe/libp2p-gossipsub'
import type { Libp2p } from '@libp2p/interface'

type Registrar = GossipSubComponents['registrar']

/** Returns gossipsub's topology (its peer callbacks). All its protocols share one, so the first protocol suffices. */
export function gossipTopologies(pubsub: Pick<GossipSub, 'protocols'>, registrar: Registrar) {
  return pubsub.protocols.slice(0, 1).flatMap((name) => registrar.getTopologies(name))
}

/**
 * Notifies gossipsub when peers connect and disconnect. libp2p normally does this after the identify protocol, which is
 * unnecessary here because all members support the same protocols.
 */
export function notifyGossipOfPeers(
  libp2p: Pick<Libp2p, 'addEventListener'>,
  pubsub: Pick<GossipSub, 'protocols'>,
  registrar: Registrar,
): void {
  libp2p.addEventListener('connection:open', ({ detail: connection }) => {
    for (const topology of gossipTopologies(pubsub, registrar))
      void topology.onConnect?.(connection.remotePeer, connection)
  })
  libp2p.addEventListener('peer:disconnect', ({ detail: peerId }) => {
    for (const topology of gossipTopologies(pubsub, registrar)) void topology.onDisconnect?.(peerId)
  })
}
