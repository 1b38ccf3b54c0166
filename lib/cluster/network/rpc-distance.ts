import type { PeerRpc } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'

/** A request without a connection needs these: five for the dial, one to open a stream, and one for the response. */
const roundTrips = 7

/** Extends each request's timeout by its round trips, so that callers specify only the time for a nearby peer. */
export function allowForDistance(rpc: PeerRpc, roundTripMs: (peer: PeerId) => number): PeerRpc {
  return {
    handle: (protocol, answer) => rpc.handle(protocol, answer),
    request(peer, protocol, frame, options) {
      const timeoutMs = Math.round(options.timeoutMs + roundTrips * roundTripMs(peer))
      return rpc.request(peer, protocol, frame, { ...options, timeoutMs })
    },
  }
}
