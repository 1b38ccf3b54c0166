import type { LRUCache } from 'lru-cache'
import { createLru } from '../../base/core/lru.ts'

export const defaultReceiveGate = {
  /** Invalid datagrams allowed per second before datagrams from unknown sources are dropped unread. */
  refusalsPerSecond: 2_000,
  /** Maximum number of known source addresses. */
  maxSources: 4_096,
  /** How long a source stays known after its last valid datagram. */
  knownForMs: 60_000,
}

export type ReceiveGateOptions = Readonly<typeof defaultReceiveGate>

/**
 * Limits the CPU cost of a flood of invalid datagrams. Each invalid datagram consumes a token. While the bucket is
 * empty, only sources that recently sent valid datagrams are processed. Source addresses can be spoofed, so this is
 * load shedding, not authentication.
 */
export class ReceiveGate {
  readonly #options: ReceiveGateOptions
  readonly #known: LRUCache<string, number>
  #tokens: number
  #filledMs: number | undefined

  constructor(options: ReceiveGateOptions = defaultReceiveGate) {
    this.#options = options
    this.#known = createLru(options.maxSources)
    this.#tokens = options.refusalsPerSecond
  }

  /** Whether a datagram from this source should be decrypted and verified. */
  admits(source: string, nowMs: number): boolean {
    this.#fill(nowMs)
    if (this.#tokens >= 1) return true
    const lastGoodMs = this.#known.get(source)
    return lastGoodMs !== undefined && nowMs - lastGoodMs < this.#options.knownForMs
  }

  good(source: string, nowMs: number): void {
    this.#known.set(source, nowMs)
  }

  bad(): void {
    this.#tokens = Math.max(0, this.#tokens - 1)
  }

  #fill(nowMs: number): void {
    const { refusalsPerSecond } = this.#options
    const elapsedMs = nowMs - (this.#filledMs ?? nowMs)
    this.#filledMs = nowMs
    this.#tokens = Math.min(refusalsPerSecond, this.#tokens + (elapsedMs / 1000) * refusalsPerSecond)
  }
}
