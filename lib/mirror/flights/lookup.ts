import {
  type BlobName,
  type Candidate,
  type Found,
  foundIn,
  type Miss,
  miss,
  type Requeue,
  requeued,
} from '../../base/core/lookup.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { maxNamedPeers } from './planner/messages.ts'
import type { FlightsService, KnownHolders } from './service.ts'

const maxArrangedHolders = 3
/** With fewer pullers for each holder, a random choice rarely gives two of them the same one. */
const maxPullersPerHolder = 0.5

export type LookupFlights = Pick<
  FlightsService,
  'holdersFor' | 'serves' | 'nodeCount' | 'beginPull' | 'expect' | 'lead'
>

/** Whether this zone has enough healthy holders to be the roots of any rollout. */
export function hasEnoughHolders(
  holders: readonly Candidate[],
  peers: { isHealthyAndNear(peerId: PeerId): boolean },
): boolean {
  return holders.filter(({ peer }) => peers.isHealthyAndNear(peer.peerId)).length > maxArrangedHolders
}

/**
 * Claims a blob with few holders or none, and returns the source that its steward assigns. A miss makes this node download it.
 * @param answer the holders that this node would use by itself
 * @param claims the number of this claim for the request
 */
export async function joinFlight(
  blob: BlobName,
  claim: Omit<KnownHolders, 'repository' | 'holders' | 'hasNearHolder'>,
  answer: Found | Miss,
  flights: Pick<LookupFlights, 'holdersFor' | 'serves' | 'nodeCount'>,
  peers: { parentOf(peerId: PeerId): Candidate | undefined; isHealthyAndNear(peerId: PeerId): boolean },
  claims = 1,
): Promise<Found | Requeue | Miss> {
  const { registry, repository, digest } = blob
  const key = { registry, digest }
  const { lost } = claim
  const known = answer.found ? answer.candidates.filter(({ peer }) => !lost.includes(peer.peerId)) : []
  const holders = known.map(({ peer }) => peer.peerId)
  const isCommon = answer.found && answer.holders * (1 + maxPullersPerHolder) >= flights.nodeCount(registry)
  if (isCommon && hasEnoughHolders(known, peers)) return { ...answer, candidates: known }
  const hasNearHolder = holders.some((peerId) => peers.isHealthyAndNear(peerId))
  const chosen = await flights.holdersFor(key, { ...claim, repository, holders, hasNearHolder })
  if (chosen === 'requeue') return requeued(blob)
  const [first] = chosen
  if (first !== undefined && !holders.includes(first)) {
    const parent = peers.parentOf(first)
    if (parent !== undefined) return foundIn('parent', blob, [parent], holders.length)
    // This node cannot use the parent, so the steward must assign another one or make this node the leader. A steward
    // names a lost parent once more if that has claimed since.
    if (claims < maxNamedPeers) {
      const again = { ...claim, lost: [...new Set([...lost, first])] }
      return joinFlight(blob, again, answer, flights, peers, claims + 1)
    }
  }
  if (answer.found) {
    const candidates = chosen.flatMap((peerId) => known.find(({ peer }) => peer.peerId === peerId) ?? [])
    return candidates.length > 0
      ? { ...answer, candidates, source: flights.serves(key) ? 'relay' : 'holders' }
      : miss(registry, 'no-holder', `no other live node of the cluster holds ${digest} of ${registry}`)
  }
  if (!flights.serves(key)) return answer
  return {
    ...answer,
    detail: `${answer.detail}; this node downloads it from the registry, and peers may follow it`,
  }
}
