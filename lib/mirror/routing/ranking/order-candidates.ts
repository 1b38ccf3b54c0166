import type { Rng } from '../../../base/core/ports.ts'

/** How many holders one request may try, at most. */
export const maxCandidates = 8

/** The standing of one holder. */
export interface HolderRank {
  readonly isNear: boolean
  /** This node's running requests to it. */
  readonly running: number
  /** The end of its penalty, if it has one. */
  readonly avoidedUntilMs: number | undefined
}

/**
 * Orders holders with the local zone first. Within each group, the less loaded of two random holders comes next
 * (Mitzenmacher, "The Power of Two Choices in Randomized Load Balancing"). Penalized holders come last, ordered by the
 * end of their penalties, because they may be the only source.
 */
export function orderCandidates<T extends HolderRank>(holders: readonly T[], rng: Rng): T[] {
  const healthy = holders.filter(({ avoidedUntilMs }) => avoidedUntilMs === undefined)
  const ordered: T[] = []
  for (const wanted of [true, false]) {
    const group = healthy.filter(({ isNear }) => isNear === wanted)
    while (group.length > 0) ordered.push(draw(group, rng))
  }
  const avoided = holders.filter(({ avoidedUntilMs }) => avoidedUntilMs !== undefined)
  return [...ordered, ...avoided.sort((a, b) => (a.avoidedUntilMs ?? 0) - (b.avoidedUntilMs ?? 0))]
}

/** Takes the less loaded of two random entries out of the group. */
function draw<T extends HolderRank>(group: T[], rng: Rng): T {
  const first = Math.floor(rng.next() * group.length)
  const second = (first + 1 + Math.floor(rng.next() * (group.length - 1))) % group.length
  const best = (group[second] as T).running < (group[first] as T).running ? second : first
  const chosen = group[best] as T
  group[best] = group[group.length - 1] as T
  group.pop()
  return chosen
}
