import type { GossipSub, GossipSubComponents } from '@chainsafe/libp2p-gossipsub'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { ConnectionTable } from './connection-table.ts'
import { gossipTopologies } from './gossip-peers.ts'

const settleMs = 2_000

/**
 * Reopens missing outbound gossipsub streams. Gossipsub opens a stream only when a peer connects. It does not replace
 * one that was lost to a buffer overflow or closed with a duplicate connection.
 * @param nowMs wall-clock time, used to skip new connections that gossipsub is still setting up
 * @returns the number of streams reopened
 */
export async function repairGossipStreams(
  pubsub: Pick<GossipSub, 'protocols'>,
  registrar: GossipSubComponents['registrar'],
  table: ConnectionTable,
  nowMs: number,
): Promise<number> {
  let repaired = 0
  for (const peerId of [...table.peers()]) {
    const newest = table.pick(peerId)
    if (newest === undefined || nowMs - newest.timeline.open < settleMs) continue
    if (await repairGossipStream(pubsub, registrar, table, peerId)) repaired++
  }
  return repaired
}

/**
 * Reopens one peer's gossipsub stream, regardless of connection age.
 * @returns whether the stream was missing
 */
export async function repairGossipStream(
  pubsub: Pick<GossipSub, 'protocols'>,
  registrar: GossipSubComponents['registrar'],
  table: ConnectionTable,
  peerId: PeerId,
): Promise<boolean> {
  const connections = table.of(peerId)
  const newest = connections.at(-1)
  const hasStream = connections.some((connection) =>
    connection.streams.some(
      ({ direction, protocol }) => direction === 'outbound' && pubsub.protocols.includes(protocol),
    ),
  )
  if (newest === undefined || hasStream) return false
  for (const topology of gossipTopologies(pubsub, registrar)) {
    await topology.onConnect?.(newest.remotePeer, newest)
  }
  return true
}
