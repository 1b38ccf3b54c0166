import type { PeerId } from '../../base/core/peer-id.ts'
import type { Rng } from '../../base/core/ports.ts'

/** With fewer connected peers than this, any member may be chosen, because the node needs more connections anyway. */
const enoughConnectedPeers = 8
/** Fraction of comparisons that may use any member, so that disconnected groups of peers converge. */
const unconnectedShare = 0.1

/**
 * Selects the candidates for a catalog comparison, preferring connected peers.
 * @param isCatchingUp comparisons are frequent, as after startup. A handshake costs more than a comparison, so
 * unconnected peers are then used only if no peer is connected.
 */
export function preferConnected(
  all: readonly PeerId[],
  connected: ReadonlySet<PeerId>,
  isCatchingUp: boolean,
  rng: Rng,
): readonly PeerId[] {
  const near = all.filter((peerId) => connected.has(peerId))
  if (isCatchingUp && near.length > 0) return near
  return near.length < enoughConnectedPeers || rng.next() < unconnectedShare ? all : near
}
