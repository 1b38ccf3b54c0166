import { toCandidate } from '../../base/core/candidate.ts'
import type { MembershipService } from '../../base/core/cluster.ts'
import type { BlobName, Found } from '../../base/core/lookup.ts'
import type { Endpoint } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Spool } from '../../base/core/spool.ts'
import type { PeerRanking } from './peer-ranking.ts'

/** The layers that prefetches are downloading. A pull continues where they have stopped, so that no byte crosses a link twice. */
export interface UnfinishedLayers {
  /** The node, possibly this one, that a download should read first. */
  sourceOf(blob: BlobName, includesPeers: boolean): PeerId | undefined
  /** The data that this node has received under this very name. Never rejects. */
  spoolOf(blob: BlobName): Promise<Spool | undefined>
}

export interface UnfinishedOptions {
  /** Undefined while `prefetch` is off. */
  readonly unfinished?: (() => UnfinishedLayers | undefined) | undefined
  /** The local address of this node's registry API. */
  readonly ownEndpoint?: Endpoint | undefined
  readonly membership: MembershipService
  readonly selector: Pick<PeerRanking, 'isAvoided' | 'parentOf'>
}

/** Adds the node whose prefetch may have the start of a blob. This node's own data is read like a peer's, so the same checks cover it. */
export function withUnfinished(blob: BlobName, answer: Found, options: UnfinishedOptions): Found {
  const { unfinished, ownEndpoint, membership, selector } = options
  // A follower gets a peer's data through its parent.
  const peerId = unfinished?.()?.sourceOf(blob, answer.source !== 'parent')
  if (peerId === undefined || answer.candidates.some(({ peer }) => peer.peerId === peerId)) return answer
  const self = membership.self()
  if (peerId === self.record.peerId && ownEndpoint !== undefined) {
    const peer = { ...toCandidate(self).peer, addresses: [ownEndpoint.host], registryPort: ownEndpoint.port }
    return { ...answer, unfinished: { peer, unfinishedOn: 'self' } }
  }
  const source = selector.isAvoided(peerId) ? undefined : selector.parentOf(peerId)
  return source ? { ...answer, unfinished: { ...source, unfinishedOn: 'peer' } } : answer
}
