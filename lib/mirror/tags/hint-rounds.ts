import { stallMs } from '../../adapters/upstream/tag-check.ts'
import type { Clock } from '../../base/core/ports.ts'

/** A token bucket limits the rounds. With 1,000 simulated nodes, one round sends a working registry 333 requests per second for 3 s. */
const burst = 3
const refillMs = 60_000

export interface HintRoundsOptions {
  /** @param source the registry of this node's own hint, unless a peer has announced one too */
  readonly run: (source: string | undefined) => void
  /** A random delay, which spreads the requests of a large cluster and lets one node's announcement replace the others. */
  readonly jitterMs: () => number
  readonly clock: Clock
}

/** Combines hints of one kind into rounds of checks. A hint beyond the limit is delayed, not lost. */
export class HintRounds {
  readonly #options: HintRoundsOptions
  #next: { source: string | undefined; readonly timer: NodeJS.Timeout } | undefined
  #lastMs = -Infinity
  /** When the bucket is full again. */
  #fullMs = -Infinity

  constructor(options: HintRoundsOptions) {
    this.#options = options
  }

  /**
   * @param source undefined if the peers already have the hint
   * @param maxAgeMs a round within this time covers the hint. By default, that is one since a stall began.
   */
  request(source: string | undefined, maxAgeMs = stallMs): void {
    const { clock, jitterMs } = this.#options
    const nowMs = clock.monotonicMs()
    if (nowMs - this.#lastMs < maxAgeMs) return
    if (this.#next !== undefined) {
      this.#next.source &&= source
      return
    }
    const delayMs = Math.max(0, this.#fullMs - (burst - 1) * refillMs - nowMs) + jitterMs()
    this.#next = { source, timer: setTimeout(() => this.#run(), delayMs).unref() }
  }

  cancel(): void {
    clearTimeout(this.#next?.timer)
    this.#next = undefined
  }

  #run(): void {
    const source = this.#next?.source
    this.#next = undefined
    this.#lastMs = this.#options.clock.monotonicMs()
    this.#fullMs = Math.max(this.#fullMs, this.#lastMs) + refillMs
    this.#options.run(source)
  }
}
