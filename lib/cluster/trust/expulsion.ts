import type { CatalogService, PeerConnector } from '../../base/core/cluster.ts'
import type { CredentialSet } from '../../base/core/credentials.ts'
import { describeError } from '../../base/core/errors.ts'
import type { AttestationRegistry } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger } from '../../base/core/ports.ts'
import type { RunningMembership } from '../membership/options.ts'

export interface ExpulsionParts {
  readonly self: PeerId
  readonly membership: Pick<RunningMembership, 'expel'>
  readonly catalog: Pick<CatalogService, 'setOriginState'>
  readonly host: Pick<PeerConnector, 'connections' | 'disconnect'>
  readonly attestations: Pick<AttestationRegistry, 'isAttested'>
  readonly log: Logger
}

/**
 * Returns a callback that removes each newly revoked node from the connections, the catalog and membership. Peers
 * revoked only by name are disconnected, after which failure detection declares them dead.
 */
export function createExpulsion(parts: ExpulsionParts): (credentials: CredentialSet) => void {
  const { self, membership, catalog, host, attestations, log } = parts
  const expelled = new Set<PeerId>([self])
  const disconnect = (peerId: PeerId) => {
    host.disconnect(peerId).catch((error) => log.debug({ peerId, error: describeError(error) }, 'disconnect'))
  }
  return ({ revocations = [] }) => {
    for (const { name, peerId } of revocations) {
      if (expelled.has(peerId)) continue
      expelled.add(peerId)
      log.warn({ name, peerId }, 'a node was revoked; rejecting its connections')
      membership.expel(peerId)
      catalog.setOriginState(peerId, 'removed')
      disconnect(peerId)
    }
    if (revocations.length === 0) return
    for (const { peerId } of host.connections()) if (!attestations.isAttested(peerId)) disconnect(peerId)
  }
}
