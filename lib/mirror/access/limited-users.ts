import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'

const maxUsers = 4_096

/** A fact about each user whose pull secrets a registry has recently been seen to limit. Its further pods need not show that again. */
export class LimitedUsers<Fact> {
  readonly #known = createLru<string, { fact: Fact; atMs: number }>(maxUsers)
  readonly #clock: Clock
  readonly #expiryMs: number

  constructor(clock: Clock, expiryMs: number) {
    this.#clock = clock
    this.#expiryMs = expiryMs
  }

  add(registry: string, userId: string, fact: Fact): void {
    this.#known.set(`${registry} ${userId}`, { fact, atMs: this.#clock.monotonicMs() })
  }

  get(registry: string, userId: string): Fact | undefined {
    const known = this.#known.peek(`${registry} ${userId}`)
    return known && this.#clock.monotonicMs() - known.atMs < this.#expiryMs ? known.fact : undefined
  }
}
