import type { MembershipService } from '../../base/core/cluster.ts'
import { isReachable } from '../../base/core/peer.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import type { SilenceView } from '../../mirror/routing/ranking/peer-records.ts'
import type { StatusSources } from './status-sources.ts'

const maxNamed = 3

/** The peers whose registry port failed in a pull or in a check. */
export function silenceOf({ mirror, activity }: Pick<StatusSources, 'mirror' | 'activity'>): SilenceView {
  const { peers = [], hasNoResponse = false } = mirror.network()?.silence() ?? {}
  const known = new Set(peers.map(({ peerId }) => peerId))
  const checked = activity.ports.blocked().filter(({ peerId }) => !known.has(peerId))
  return { peers: [...peers, ...checked.map((peer) => ({ ...peer, isReached: false }))], hasNoResponse }
}

/** Describes the live peers whose registry port fails, if there are any. */
export function silenceProblems(
  { peers, hasNoResponse }: SilenceView,
  membership: Pick<MembershipService, 'get'>,
): Problem[] {
  const live = peers.flatMap((peer) => {
    const member = membership.get(peer.peerId)
    return member !== undefined && isReachable(member.state) ? [{ ...peer, record: member.record }] : []
  })
  if (live.length === 0) return []
  const named = live.slice(0, maxNamed).map(({ record, reason }) => `${record.name} (${reason})`)
  const more = live.length > maxNamed ? ` and ${live.length - maxNamed} more` : ''
  const closed = live.filter(({ isReached }) => !isReached).map(({ record }) => record.registryPort)
  const fix =
    closed.length > 0 ? `open TCP ${[...new Set(closed)].join(' and ')} between the nodes` : undefined
  const summary = hasNoResponse
    ? 'no peer serves blobs to this node'
    : 'some peers serve no blobs to this node'
  return [problem('PEER_PORT_BLOCKED', { summary, cause: named.join(', ') + more }, fix)]
}
