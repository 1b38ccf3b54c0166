import { type HostRateLimits, HostRates } from '../../base/core/host-rates.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { Refusals } from './refusals.ts'

export interface InboundLimits extends HostRateLimits {
  /** Maximum number of authenticated connections, inbound and outbound combined. */
  readonly maxConnections: number
  /** Maximum number of inbound connections that are still authenticating. */
  readonly maxPending: number
}

export const defaultInboundLimits: InboundLimits = {
  maxConnections: 512,
  maxPending: 512,
  maxPerHostPerSecond: 64,
  maxUnauthenticatedPerSecond: 64,
}

/** Applies rate and capacity limits to inbound connections before authentication. */
export class InboundLimiter {
  readonly #limits: InboundLimits
  readonly #refusals: Refusals
  readonly #open: () => number
  readonly #pending = new Set<string>()
  readonly #rates: HostRates

  constructor(options: { limits: InboundLimits; clock: Clock; refusals: Refusals; open: () => number }) {
    this.#limits = options.limits
    this.#rates = new HostRates(options.limits, options.clock)
    this.#refusals = options.refusals
    this.#open = options.open
  }

  get pending(): number {
    return this.#pending.size
  }

  /** Whether a host exceeds its connection rate limit. Called first for every inbound connection. */
  isRateLimited(host: string): boolean {
    const reason = this.#rates.refusal(host)
    if (reason === undefined) return false
    this.#refusals.refuse('limit', reason, { remote: host, direction: 'inbound' })
    return true
  }

  /** Records that a cluster member has authenticated from this host. */
  met(host: string): void {
    this.#rates.met(host)
  }

  /** Whether to reject a connection for lack of capacity. An accepted one is pending until `settled` is called. */
  denies(remote: string): boolean {
    const full = this.#open() >= this.#limits.maxConnections
    if (full || this.#pending.size >= this.#limits.maxPending) {
      this.#refusals.refuse('limit', full ? 'connections' : 'pending', { remote, direction: 'inbound' })
      return true
    }
    this.#pending.add(remote)
    return false
  }

  /** Releases a pending slot once authentication has succeeded or failed. */
  settled(remote: string): void {
    this.#pending.delete(remote)
  }

  failed(detail: string): void {
    this.#refusals.refuse('limit', 'system', { remote: 'unknown', direction: 'inbound', detail })
  }
}
