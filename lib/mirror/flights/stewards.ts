import { isReachable, type Member } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { type FlightKey, keyText } from './planner/flight-key.ts'
import { type Contender, chooseStewards, contender } from './planner/rendezvous.ts'

const choices = 2

export interface StewardParts {
  readonly members: () => readonly Member[]
  readonly registriesOf: (peerId: PeerId) => readonly string[] | undefined
  /** False if only a wildcard mirrors it: other members announce such a registry only with its first image. */
  readonly isNamed: (registry: string) => boolean
}

/** Chooses the stewards of a digest among the live members that mirror its registry. */
export class Stewards {
  readonly #parts: StewardParts
  readonly #seeds = new Map<PeerId, Contender>()
  readonly #contenders = new Map<string, readonly Contender[]>()

  constructor(parts: StewardParts) {
    this.#parts = parts
  }

  /** Call this after a change of the members, or of what they mirror. */
  changed(): void {
    this.#contenders.clear()
    const known = new Set(this.#parts.members().map(({ record }) => record.peerId))
    for (const peerId of this.#seeds.keys()) if (!known.has(peerId)) this.#seeds.delete(peerId)
  }

  /** The steward of a blob, and its stand-in. */
  of(key: FlightKey): readonly PeerId[] {
    return chooseStewards(this.#contendersOf(key.registry), keyText(key), choices)
  }

  count(registry: string): number {
    return this.#contendersOf(registry).length
  }

  #contendersOf(registry: string): readonly Contender[] {
    const known = this.#contenders.get(registry)
    if (known !== undefined) return known
    const { members, registriesOf, isNamed } = this.#parts
    const includesAllMembers = !isNamed(registry)
    const found = members()
      .filter(({ state, record }) => isReachable(state) && record.registryPort !== 0)
      .filter(
        ({ self, record }) =>
          self || includesAllMembers || registriesOf(record.peerId)?.includes(registry) === true,
      )
      .map(({ record }) => this.#seedOf(record.peerId))
    this.#contenders.set(registry, found)
    return found
  }

  #seedOf(peerId: PeerId): Contender {
    return this.#seeds.getOrInsertComputed(peerId, () => contender(peerId))
  }
}
