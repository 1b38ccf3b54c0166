// The only order of value among kept copies.

import type { StoredBlob } from '../../../base/core/image-writer.ts'
import type { KeptCopy } from '../../../base/core/kept-image.ts'

/** A copy's place in the cluster. */
export interface Standing {
  /** `second` has another keeper, and `surplus` has enough others. */
  readonly role: 'last' | 'second' | 'surplus'
  /** For a copy that the node has, this is also true if the fact is unknown. */
  readonly isRunning: boolean
  /** Another node that keeps this image may be absent. Neither node then knows whether its own copy is the last or the second. */
  readonly isUnsure: boolean
}

export interface SizedCopy extends Standing {
  readonly copy: KeptCopy
  readonly blobs: readonly StoredBlob[]
  /** See `MaskFacts.isPulled`. */
  readonly isPulled?: boolean
  /** A last copy for which `isDisplaceable` is false. */
  readonly isIrreplaceable?: boolean
}

/** Applies until a copy's first plan. */
export const unknownStanding: Standing = { role: 'last', isRunning: true, isUnsure: true }

/** Sorts copies in the order of their release. A repository's newest build is the last to appear among those used most recently. */
function ranked(holdings: readonly SizedCopy[], marginMs: number) {
  const repositories = Map.groupBy(holdings, ({ copy }) => `${copy.registry}/${copy.repository}`)
  return [...repositories.values()]
    .flatMap((builds) => {
      const lastMs = Math.max(...builds.map(({ copy }) => copy.lastUsedMs))
      const newest = builds
        .filter(({ copy }) => copy.lastUsedMs + marginMs >= lastMs)
        .reduce((a, b) => (b.copy.sinceMs > a.copy.sinceMs ? b : a))
      return builds.map((holding) => {
        const { copy, role, isRunning } = holding
        const isRule = copy.reason === 'rule'
        const merits = [
          role !== 'surplus',
          isRule,
          isRunning,
          role === 'last',
          isRule || copy.digest === newest.copy.digest,
        ]
        const rank = merits.reduce((sum, isMet) => 2 * sum + Number(isMet), 0)
        return { holding, rank, lastUsedMs: copy.lastUsedMs }
      })
    })
    .sort((a, b) => a.rank - b.rank || a.lastUsedMs - b.lastUsedMs)
}

/** @param marginMs two last uses within this time may stand for the same moment */
export function releaseOrder(holdings: readonly SizedCopy[], marginMs: number): SizedCopy[] {
  return ranked(holdings, marginMs).map(({ holding }) => holding)
}

/** The copies that are clearly less valuable than another, so that none can displace it in return. They are in the order of release. */
export function lesserThan(added: SizedCopy, holdings: readonly SizedCopy[], marginMs: number): SizedCopy[] {
  const order = ranked([...holdings, added], marginMs)
  const own = order.find(({ holding }) => holding === added)?.rank ?? 0
  return order.flatMap(({ holding, rank, lastUsedMs }) =>
    rank < own || (rank === own && lastUsedMs + marginMs < added.copy.lastUsedMs) ? holding : [],
  )
}
