import type { CatalogService, MembershipService } from '../../base/core/cluster.ts'
import { digestHex } from '../../base/core/digest.ts'
import { type BlobName, type Candidate, type Found, foundIn } from '../../base/core/lookup.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { RequestAccess } from '../access/request-access.ts'
import type { PeerRanking } from './peer-ranking.ts'
import { maxCandidates } from './ranking/order-candidates.ts'

export interface OtherRegistriesOptions {
  readonly catalog: Pick<CatalogService, 'registries' | 'hasLocal'>
  readonly membership: Pick<MembershipService, 'get' | 'self'>
  readonly access: Pick<RequestAccess, 'guards' | 'canServe'>
  readonly selector: Pick<PeerRanking, 'candidatesFor'>
}

/**
 * Finds content that the cluster holds only under another mirrored registry, such as a common base layer. These holders
 * are used only in place of the upstream registry. A node first joins the shared download, and only its leader tries them, so a
 * holder that refuses never causes a second download from the registry.
 * @returns undefined if no other registry has the content
 */
export function findInOtherRegistries(
  { registry, digest }: BlobName,
  { catalog, membership, access, selector }: OtherRegistriesOptions,
): Found | undefined {
  // The client is not authorized for any repository of the other registry, even one with the same name as its own. This
  // repository name does not exist, so a holder serves only public content under it.
  const repository = `sha256/${digestHex(digest)}`
  const candidates = new Map<PeerId, Candidate>()
  let local = false
  let isGuarded = false
  for (const other of catalog.registries()) {
    if (other === registry) continue
    local ||= catalog.hasLocal(other, digest) && access.canServe({ registry: other, repository, digest })
    const guards = access.guards(other)
    for (const candidate of selector.candidatesFor(other, digest).candidates) {
      const { peerId } = candidate.peer
      if (!enforcesRules(peerId, guards, membership)) continue
      // A peer may hold the digest under several registries. One without access rules is preferred, because the peer
      // cannot deny a request for it.
      if (guards && candidates.has(peerId)) continue
      candidates.set(peerId, {
        ...candidate,
        peer: { ...candidate.peer, heldAs: { registry: other, repository } },
      })
      isGuarded ||= guards
    }
  }
  if (!local && candidates.size === 0) return undefined
  const best = [...candidates.values()].slice(0, maxCandidates)
  return {
    ...foundIn(local ? 'store' : 'holders', { registry, digest }, best, candidates.size),
    ...(isGuarded && !local && { guarded: true }),
  }
}

/** Whether a peer is known to protect the same content as this node. A member record that would be too large omits `privateHash`. */
export function enforcesRules(
  peerId: PeerId,
  isGuarded: boolean,
  membership: OtherRegistriesOptions['membership'],
): boolean {
  const theirs = membership.get(peerId)?.record.privateHash
  return !isGuarded || (theirs !== undefined && theirs === membership.self().record.privateHash)
}
