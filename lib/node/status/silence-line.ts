import type { MembershipService } from '../../core/cluster.ts'
import { isReachable } from '../../core/peer.ts'
import type { SilenceView } from '../../routing/ranking/peer-records.ts'

const maxNamed = 3

/** Describes the live peers whose registry port fails, if there are any. */
export function silenceLine(
  { peers, hasNoResponse }: SilenceView,
  membership: Pick<MembershipService, 'get'>,
): string | undefined {
  const live = peers.flatMap((peer) => {
    const member = membership.get(peer.peerId)
    return member !== undefined && isReachable(member.state) ? [{ ...peer, record: member.record }] : []
  })
  if (live.length === 0) return undefined
  const named = live.slice(0, maxNamed).map(({ record, reason }) => `${record.name} (${reason})`)
  const more = live.length > maxNamed ? ` and ${live.length - maxNamed} more` : ''
  const closed = live.filter(({ isReached }) => !isReached).map(({ record }) => record.registryPort)
  const hint = closed.length > 0 ? `; open TCP ${[...new Set(closed)].join(' and ')} between the nodes` : ''
  const what = hasNoResponse ? 'no peer serves blobs to this node' : 'some peers serve no blobs to this node'
  return `${what}: ${named.join(', ')}${more}${hint}`
}
