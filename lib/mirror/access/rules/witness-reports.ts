// The only rules for "do other nodes see the same failure?".

/** One node's view of a registry. `unclear`: the cause may be that node's own proxy or CAs. */
export type RegistryView = 'up' | 'limited' | 'down' | 'unclear'

export type WitnessReport = Exclude<RegistryView, 'unclear'>

export interface Testimony {
  readonly own: RegistryView
  readonly reports: readonly WitnessReport[]
  /** The node has no peer to query. */
  readonly isAlone: boolean
}

export type OutageVerdict = 'up' | 'up-for-peer' | 'down' | 'unclear'

/**
 * For a private image. `down` only if every host fails for this node and for a peer, unless it has none, and if no peer reaches one. A
 * registry that limits requests can still refuse a pod, so it is up.
 */
export function outageVerdict({ own, reports, isAlone }: Testimony): OutageVerdict {
  if (own === 'up' || own === 'limited') return 'up'
  if (reports.some((report) => report !== 'down')) return 'up-for-peer'
  return reports.length > 0 || isAlone ? own : 'unclear'
}

/**
 * For a public image: whether no node gets it from the registry, so that a new node would not either. A rate limit counts, unless it
 * applies only to this node's address. So does a failing proxy, unless a peer still reaches the registry.
 * @returns undefined if the registry works for this node's check
 */
export function failsForAll({ own, reports, isAlone }: Testimony): boolean | undefined {
  if (own === 'up') return undefined
  if (reports.includes('up')) return false
  return reports.length > 0 || isAlone || own === 'unclear'
}
