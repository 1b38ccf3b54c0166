import { createLru } from '../../base/core/lru.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'

const halfLifeMs = 30_000
const maxStrikes = 30
const maxPeers = 1024

/**
 * Application-specific peer score for gossipsub. Invalid messages lower the score, and the penalty has a half-life
 * of 30 seconds. All peers are authenticated, so gaps, inactivity and shared IP addresses are not penalized.
 * An outdated node has the lowest score, with which gossipsub exchanges no messages.
 */
export class BusScoring {
  readonly #clock: Clock
  readonly #isOutdated: (peerId: PeerId) => boolean
  readonly #strikes = createLru<string, { count: number; atMs: number }>(maxPeers)

  constructor(clock: Clock, isOutdated: (peerId: PeerId) => boolean = () => false) {
    this.#clock = clock
    this.#isOutdated = isOutdated
  }

  strike(peer: string): void {
    const count = Math.min(maxStrikes, this.#current(peer) + 1)
    this.#strikes.set(peer, { count, atMs: this.#clock.monotonicMs() })
  }

  /** Returns the negated, decayed count of the peer's rejected messages, or 0 for a well-behaved peer. */
  score(peer: string): number {
    if (this.#isOutdated(peer as PeerId)) return -maxStrikes
    const strikes = this.#current(peer)
    if (strikes < 0.5) {
      this.#strikes.delete(peer)
      return 0
    }
    return -strikes
  }

  #current(peer: string): number {
    const known = this.#strikes.peek(peer)
    if (known === undefined) return 0
    return known.count * 2 ** (-(this.#clock.monotonicMs() - known.atMs) / halfLifeMs)
  }
}
