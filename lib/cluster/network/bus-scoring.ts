import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'

const halfLifeMs = 30_000
const maxStrikes = 30
const maxPeers = 1024

/**
 * Application-specific peer score for gossipsub. Only invalid messages lower the score, and the penalty has a half-life
 * of 30 seconds. All peers are authenticated, so gaps, inactivity and shared IP addresses are not penalized.
 */
export class BusScoring {
  readonly #clock: Clock
  readonly #strikes = createLru<string, { count: number; atMs: number }>(maxPeers)

  constructor(clock: Clock) {
    this.#clock = clock
  }

  strike(peer: string): void {
    const count = Math.min(maxStrikes, this.#current(peer) + 1)
    this.#strikes.set(peer, { count, atMs: this.#clock.monotonicMs() })
  }

  /** Returns the negated, decayed count of the peer's rejected messages, or 0 for a well-behaved peer. */
  score(peer: string): number {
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
