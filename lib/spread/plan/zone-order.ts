import type { PeerId } from '../../core/peer-id.ts'
import type { SpreadMember } from './scheduler.ts'

/**
 * Orders nodes for replica placement: round-robin across zones, to cover as many as possible. Within a zone, existing holders come
 * first, to avoid downloads, and unreachable nodes come last.
 */
export function orderAcrossZones(
  members: readonly SpreadMember[],
  holders: ReadonlySet<PeerId>,
): SpreadMember[] {
  const rank = ({ peerId, isReachable }: SpreadMember) => (isReachable ? (holders.has(peerId) ? 2 : 1) : 0)
  const zones = [...Map.groupBy(members, ({ zone }) => zone).values()].map((zone) =>
    zone.toSorted((a, b) => rank(b) - rank(a)),
  )
  const longest = Math.max(0, ...zones.map((zone) => zone.length))
  return Array.from({ length: longest }, (_, round) =>
    zones.flatMap((zone) => zone[round] ?? []).toSorted((a, b) => rank(b) - rank(a)),
  ).flat()
}
