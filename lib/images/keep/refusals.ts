import { backoffMs } from '../../base/core/backoff.ts'
import { type KeptImage, keptName } from '../../base/core/kept-image.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { KeepResponse } from './plan/placement.ts'

const maxRefusals = 4096
/** A failure is reported for at least the first time, so that the node that has requested the copy sees it. */
const failure = { firstMs: 12_000, maxMs: 900_000 }
/** `remove` reaches the nodes one after another, and the later ones must not restore the copy. */
const removalMs = 600_000

/** The copies that a node does not write for a while, by `keptName`. */
export class KeepRefusals {
  readonly #clock: Clock
  readonly #all = createLru<
    string,
    { response: KeepResponse; atMs: number; untilMs: number; failures: number }
  >(maxRefusals)

  constructor(clock: Clock) {
    this.#clock = clock
  }

  removed(name: string): void {
    this.#add(name, 'declined', removalMs, 0)
  }

  /** A search backs off by itself, so only the failed rewrites of an existing copy add up. */
  failed(name: string, response: KeepResponse, isRewrite: boolean): void {
    const before = this.#all.get(name)
    if (before?.response === 'declined' && this.#clock.monotonicMs() < before.untilMs && isRewrite) return
    const failures = isRewrite ? (before?.failures ?? 0) : 0
    this.#add(name, response, backoffMs(failures, failure), failures + 1)
  }

  saved(name: string): void {
    this.#all.delete(name)
  }

  #add(name: string, response: KeepResponse, forMs: number, failures: number): void {
    this.#all.set(name, {
      response,
      failures,
      atMs: this.#clock.wallMs(),
      untilMs: this.#clock.monotonicMs() + forMs,
    })
  }

  /** A new use ends the refusal of a removed image. */
  of(image: KeptImage): KeepResponse | undefined {
    const refusal = this.#all.get(keptName(image))
    if (refusal === undefined || this.#clock.monotonicMs() >= refusal.untilMs) return undefined
    return refusal.response === 'declined' && image.sinceMs > refusal.atMs ? undefined : refusal.response
  }
}
