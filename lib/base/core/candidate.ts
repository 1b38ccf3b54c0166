import type { Candidate, CandidatePeer } from './lookup.ts'
import type { Member } from './peer.ts'

/** Extracts the fields of a member that the data plane needs. */
export function toCandidate(member: Member): Candidate {
  const { record, endpoints } = member
  return {
    peer: {
      peerId: record.peerId,
      name: record.name,
      addresses: [...new Set(endpoints.map((endpoint) => endpoint.host))],
      registryPort: record.registryPort,
      certificateKeyHash: Buffer.from(record.certificateKeyHash).toString('hex'),
    },
  }
}

/** Marks a request to a peer: see `LookupQuery.isListedLayer`. It is valid only in the registry of the client's pull. */
export const listedLayerParameter = 'listed-layer'

/** Marks a request to a peer: see `LookupQuery.isUnfinished`. */
export const unfinishedParameter = 'unfinished'

/** Rewrites the path and query of a content request to the name under which the peer holds that content. */
export function pathAt({ heldAs }: CandidatePeer, path: string): string {
  if (heldAs === undefined) return path
  return path
    .replace(`&${listedLayerParameter}=1`, '')
    .replace(/^\/v2\/[^?]+(?=\/(?:manifests|blobs)\/[^/?]+\?)/, `/v2/${heldAs.repository}`)
    .replace(/(?<=[?&]ns=)[^&]*/, encodeURIComponent(heldAs.registry))
}
