import type { FlightView, PeerFlightView } from '../../base/core/ops-view.ts'
import type { Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { ancestorsOf, type OwnRole } from './planner/roles.ts'
import type { FlightSummary } from './planner/steward.ts'

/** Participants beyond this limit are counted but not listed. */
const maxShown = 100
/** A follower's shorter pauses are not reported. */
const minWaitingMs = 2000

/** Flights in which this node has a role, or of which it is a steward. */
export function flightViews(
  self: PeerId,
  roles: Iterable<Readonly<OwnRole>>,
  summaries: readonly FlightSummary[],
  memberOf: (peerId: PeerId) => Member | undefined,
  nowMs: number,
): FlightView[] {
  const name = (peerId: PeerId): string => memberOf(peerId)?.record.name ?? peerId
  const maybe = (peerId: PeerId | undefined): string | null => (peerId === undefined ? null : name(peerId))
  const own = [...roles].map((one): FlightView => {
    const { key, role, steward, parent, progress } = one
    const waitingMs = Math.round(nowMs - Math.max(one.waitsSinceMs, one.passedMs))
    const isWaiting = role === 'follow' && progress.state !== 'done' && waitingMs >= minWaitingMs
    return {
      ...key,
      ...(isWaiting && { waitingMs }),
      role,
      steward: maybe(steward),
      leader: role === 'lead' ? name(self) : maybe(ancestorsOf(one).at(-1)),
      parent: maybe(parent),
      state: progress.state,
      reachedBytes: progress.offset,
      sizeBytes: progress.sizeBytes ?? null,
      savedBytes: role === 'follow' ? progress.offset : 0,
      participants: 1,
      tree: [],
    }
  })
  const arranged = summaries.map(({ registry, digest, participants }): FlightView => {
    const sizes = participants.flatMap(({ sizeBytes }) => sizeBytes ?? [])
    return {
      registry,
      digest,
      role: 'steward',
      steward: name(self),
      leader: maybe(participants.find(({ root }) => root)?.peerId),
      parent: null,
      state: 'open',
      reachedBytes: Math.max(0, ...participants.map(({ offset }) => offset)),
      sizeBytes: sizes[0] ?? null,
      savedBytes: participants.reduce((sum, { root, offset }) => sum + (root ? 0 : offset), 0),
      participants: participants.length,
      tree: participants.slice(0, maxShown).map(({ peerId, parent, root, offset }) => ({
        node: name(peerId),
        parent: maybe(parent),
        leads: root,
        reachedBytes: offset,
      })),
    }
  })
  return [...own, ...arranged]
}

/** The roles of other members in these flights, by the names of the nodes. */
export function flightsByNode(self: string, views: readonly FlightView[]): Map<string, PeerFlightView[]> {
  const byNode = new Map<string, PeerFlightView[]>()
  const add = (node: string, flight: PeerFlightView): void => {
    const known = byNode.getOrInsertComputed(node, () => [])
    const isKnown = known.some((one) => one.registry === flight.registry && one.digest === flight.digest)
    if (!isKnown && known.length < maxShown) known.push(flight)
  }
  for (const { registry, digest, role, parent, reachedBytes, sizeBytes, tree } of views) {
    const flight = { registry, digest, sizeBytes }
    if (role !== 'steward') add(self, { ...flight, role, parent, reachedBytes })
    for (const one of tree) {
      const { leads, node } = one
      const own = {
        role: leads ? 'lead' : 'follow',
        parent: one.parent,
        reachedBytes: one.reachedBytes,
      } as const
      add(node, { ...flight, ...own })
    }
  }
  return byNode
}
