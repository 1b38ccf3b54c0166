// An outdated node has valid credentials, so it can connect and send datagrams. It would misread the catalog and expose private images
// to its pods, so only membership and revocations listen to it.

import type { MembershipService } from '../../base/core/cluster.ts'
import { StarlingError } from '../../base/core/errors.ts'
import {
  type DatagramTransport,
  filterSenders,
  type PeerRpc,
  type RpcProtocol,
  rpcProtocols,
} from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'

/** A joining node's request can overtake the gossip about it. This is half of that request's timeout. */
const admissionTimeoutMs = 5_000
const openProtocols: readonly RpcProtocol[] = [rpcProtocols.membership, rpcProtocols.revocations]

type Members = Pick<MembershipService, 'get' | 'onChange'> & { isOutdated(peerId: PeerId): boolean }

/** Refuses the requests of outdated nodes. A request for the catalog waits until the sender's version is known. */
export function refuseOutdatedRequests(rpc: PeerRpc, members: () => Members): PeerRpc {
  return {
    request: (...request) => rpc.request(...request),
    handle(protocol, answer) {
      if (openProtocols.includes(protocol)) return rpc.handle(protocol, answer)
      rpc.handle(protocol, async function* (from, frame) {
        if (members().isOutdated(from))
          throw new StarlingError('ATTESTATION_REFUSED', 'the peer runs an outdated version of Starling')
        if (protocol === rpcProtocols.catalog) await admission(members(), from)
        yield* answer(from, frame)
      })
    },
  }
}

async function admission(members: Members, peerId: PeerId): Promise<void> {
  if (members.get(peerId) !== undefined) return
  const { promise, resolve, reject } = Promise.withResolvers<void>()
  const unsubscribe = members.onChange(({ member }) => member.record.peerId === peerId && resolve())
  const refuse = () => reject(new StarlingError('ATTESTATION_REFUSED', 'the peer is not a member'))
  const timer = setTimeout(refuse, admissionTimeoutMs).unref()
  try {
    await promise
  } finally {
    unsubscribe()
    clearTimeout(timer)
  }
}

export function dropOutdatedDatagrams(
  datagrams: DatagramTransport,
  members: () => Members,
): DatagramTransport {
  return filterSenders(datagrams, (from) => !members().isOutdated(from))
}
