import type { PeerId } from '../../../base/core/peer-id.ts'
import type { Rng } from '../../../base/core/ports.ts'
import { shuffled } from '../../../base/core/shuffled.ts'

/** A live member to which this node could keep a connection. */
export interface ConnectionCandidate {
  readonly peerId: PeerId
  /** The registries that the member mirrors, if known. */
  readonly registries: readonly string[] | undefined
}

export interface PeerCountLimits {
  readonly minimum: number
  readonly maximum: number
  /** Target number of connected peers for each mirrored registry. */
  readonly perRegistry: number
  /** Maximum number of dials per plan. */
  readonly maxDials: number
}

/** 12 to 24 connections, six for each registry. */
export const defaultPeerCountLimits: PeerCountLimits = Object.freeze({
  minimum: 12,
  maximum: 24,
  perRegistry: 6,
  maxDials: 2,
})

/** The connections to open without delay. When nodes start together, inbound connections supply the other half. */
export const urgentPeerCountLimits: PeerCountLimits = Object.freeze({ ...defaultPeerCountLimits, minimum: 6 })

export interface ConnectionPlan {
  readonly dial: readonly PeerId[]
  readonly drop: readonly PeerId[]
}

/**
 * Plans which connections to open and close. It aims for `perRegistry` peers per mirrored registry and `minimum` in
 * total, and drops unneeded connections above `maximum`. Within these limits nothing changes, so two nodes do not undo
 * each other's choices.
 * @param connected connected peers; those that are not candidates are ignored
 */
export function planConnections(
  candidates: readonly ConnectionCandidate[],
  connected: ReadonlySet<PeerId>,
  registries: readonly string[],
  rng: Rng,
  bounds: PeerCountLimits = defaultPeerCountLimits,
): ConnectionPlan {
  const order = shuffled(candidates, rng)
  const kept = new Set(order.filter(({ peerId }) => connected.has(peerId)).map(({ peerId }) => peerId))
  const dial = new Set<PeerId>()
  const needed = new Set<PeerId>()
  const addUpTo = (count: number, among: readonly ConnectionCandidate[]): void => {
    let has = among.filter(({ peerId }) => kept.has(peerId) || dial.has(peerId)).length
    for (const { peerId } of among) {
      if (has >= count || dial.size >= bounds.maxDials) return
      if (kept.has(peerId) || dial.has(peerId)) continue
      dial.add(peerId)
      has++
    }
  }
  for (const registry of registries) {
    const mirrors = order.filter((candidate) => candidate.registries?.includes(registry))
    addUpTo(bounds.perRegistry, mirrors)
    const held = mirrors.filter(({ peerId }) => kept.has(peerId))
    for (const { peerId } of held.slice(0, bounds.perRegistry)) needed.add(peerId)
  }
  addUpTo(bounds.minimum, order)
  const spare = [...kept].filter((peerId) => !needed.has(peerId))
  const surplus = Math.max(0, kept.size + dial.size - bounds.maximum)
  return { dial: [...dial], drop: spare.slice(0, surplus) }
}
