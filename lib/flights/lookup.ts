import type { Candidate, LookupAnswer, LookupQuery } from '../core/lookup.ts'
import type { PeerId } from '../core/peer-id.ts'
import { maxNamedPeers } from './planner/messages.ts'
import type { FlightsService } from './service.ts'

const maxArrangedHolders = 3
/** With fewer pullers for each holder, a random choice rarely gives two of them the same one. */
const maxPullersPerHolder = 0.5

export type LookupFlights = Pick<FlightsService, 'holdersFor' | 'serves' | 'nodeCount'> &
  Partial<Pick<FlightsService, 'beginPull' | 'expect' | 'lead'>>

/** Whether this zone has enough healthy holders to be the roots of any rollout. */
export function hasEnoughHolders(
  holders: readonly Candidate[],
  peers: { isHealthyAndNear(peerId: PeerId): boolean },
): boolean {
  return holders.filter(({ peer }) => peers.isHealthyAndNear(peer.peerId)).length > maxArrangedHolders
}

/**
 * Extends a catalog result with flights. A peer may read a blob that this node is still downloading. For a blob with
 * few holders, a local client reads from the parent that the steward assigns.
 * @param claims the number of this claim for the request
 */
export async function withSharedDownload(
  query: LookupQuery,
  answer: LookupAnswer,
  flights: LookupFlights,
  peers: { parentOf(peerId: PeerId): Candidate | undefined; isHealthyAndNear(peerId: PeerId): boolean },
  claims = 1,
): Promise<LookupAnswer> {
  const { target, fromPeer, claim } = query
  const { registry } = answer
  if (registry === undefined) return answer
  // An index leads to one manifest for each platform, and each of those images has its own leader.
  const isNewImage = query.head === true || claim?.isManifest === true
  if (!fromPeer && isNewImage) flights.beginPull?.({ registry, repository: target.repository })
  if (target.kind !== 'digest') return answer
  const { digest } = target
  const key = { registry, digest }
  if (fromPeer) {
    if (answer.found || answer.miss !== 'not-local') return answer
    if (!flights.serves(key) && query.head !== true)
      await flights.expect?.({ ...key, repository: target.repository })
    if (!flights.serves(key)) return answer
    return { found: true, registry, digest, local: false, candidates: [], holders: 0, flight: 'serve' }
  }
  if (claim === undefined) return answer
  if (!answer.found && answer.isTrial) {
    await flights.lead?.({ ...key, repository: target.repository })
    return answer
  }
  if (answer.found ? answer.local : answer.miss !== 'no-holder') return answer
  const { lost } = claim
  const known = answer.found ? answer.candidates.filter(({ peer }) => !lost.includes(peer.peerId)) : []
  const holders = known.map(({ peer }) => peer.peerId)
  const isCommon = answer.found && answer.holders * (1 + maxPullersPerHolder) >= flights.nodeCount(registry)
  if (isCommon && hasEnoughHolders(known, peers)) return { ...answer, candidates: known }
  const hasNearHolder = holders.some((peerId) => peers.isHealthyAndNear(peerId))
  const chosen = await flights.holdersFor(key, {
    ...claim,
    repository: target.repository,
    holders,
    hasNearHolder,
  })
  const shared = { found: true, registry, digest, local: false, holders: holders.length } as const
  if (chosen === 'requeue') return { ...shared, candidates: [], flight: 'requeue' }
  const [first] = chosen
  if (first !== undefined && !holders.includes(first)) {
    const parent = peers.parentOf(first)
    if (parent !== undefined) return { ...shared, candidates: [parent], flight: 'follow' }
    // This node cannot use the parent, so the steward must assign another one or make this node the leader. A steward
    // names a lost parent once more if that has claimed since.
    if (claims < maxNamedPeers) {
      const again = { ...query, claim: { ...claim, lost: [...new Set([...lost, first])] } }
      return withSharedDownload(again, answer, flights, peers, claims + 1)
    }
  }
  if (answer.found) {
    const candidates = chosen.flatMap((peerId) => known.find(({ peer }) => peer.peerId === peerId) ?? [])
    return candidates.length > 0
      ? { ...answer, candidates, ...(flights.serves(key) && { isRelay: true }) }
      : noOtherHolder(answer)
  }
  if (!flights.serves(key)) return answer
  return {
    ...answer,
    detail: `${answer.detail}; this node downloads it from the registry, and peers may follow it`,
  }
}

function noOtherHolder({ registry, digest }: { registry: string; digest: string }): LookupAnswer {
  return {
    found: false,
    registry,
    miss: 'no-holder',
    detail: `no other live node of the cluster holds ${digest} of ${registry}`,
  }
}
