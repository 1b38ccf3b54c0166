interface Placeable {
  readonly peerId: string
  readonly zone: string
  readonly isReachable: boolean
}

/**
 * Orders nodes for replica placement: round-robin across zones, to cover as many as possible. Within a zone, existing holders come
 * first, to avoid downloads, and unreachable nodes come last.
 */
export function orderAcrossZones<T extends Placeable>(
  members: readonly T[],
  holders: ReadonlySet<T['peerId']>,
): T[] {
  const rank = ({ peerId, isReachable }: T) => (isReachable ? (holders.has(peerId) ? 2 : 1) : 0)
  const zones = [...Map.groupBy(members, ({ zone }) => zone).values()].map((zone) =>
    zone.toSorted((a, b) => rank(b) - rank(a)),
  )
  const longest = Math.max(0, ...zones.map((zone) => zone.length))
  return Array.from({ length: longest }, (_, round) =>
    zones.flatMap((zone) => zone[round] ?? []).toSorted((a, b) => rank(b) - rank(a)),
  ).flat()
}
