/** The chunk map that one holder supplied. */
export interface MapClaim<P> {
  readonly peer: P
  /** Equal for equal maps. */
  readonly key: string
}

export type VoteResult<P> =
  /** This map has the most votes. The peers in `against` supplied a different one. */
  | {
      readonly type: 'agreed'
      readonly key: string
      readonly voters: readonly P[]
      readonly against: readonly P[]
    }
  /** Several maps share the highest number of votes. */
  | { readonly type: 'tied' }
  /** Only one holder has a map, which proves nothing. */
  | { readonly type: 'too-few' }

/** Chooses a chunk map by plurality vote. */
export function voteOnMaps<P>(claims: readonly MapClaim<P>[]): VoteResult<P> {
  if (claims.length < 2) return { type: 'too-few' }
  const byKey = Map.groupBy(claims, ({ key }) => key)
  const [first, second] = [...byKey].sort((a, b) => b[1].length - a[1].length)
  if (first === undefined || first[1].length === second?.[1].length) return { type: 'tied' }
  const [key, votes] = first
  const against = claims.filter((claim) => claim.key !== key).map((claim) => claim.peer)
  return { type: 'agreed', key, voters: votes.map(({ peer }) => peer), against }
}
