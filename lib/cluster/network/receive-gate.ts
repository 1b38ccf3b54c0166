import type { LRUCache } from 'lru-cache'
import { createLru } from '../../base/core/lru.ts'

export interface ReceiveGateOptions {
  /** Invalid datagrams allowed per second before datagrams from unknown sources are dropped unread. */
  readonly refusalsPerSecond: number
  /** Maximum number of known source addresses. */
  readonly maxSources: number
  /** How long a source stays known after its last valid datagram. */
  readonly knownForMs: number
}

export const defaultReceiveGate: ReceiveGateOptions = {
  refusalsPerSecond: 2_000,
  maxSources: 4_096,
  knownForMs: 60_000,
}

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
