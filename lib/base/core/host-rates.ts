import { createLru } from './lru.ts'
import type { Clock } from './ports.ts'

export interface HostRateLimits {
  /** New connections per second from one host. Many nodes may share an address and start together. */
  readonly maxPerHostPerSecond: number
  /** New connections per second from all hosts that have not authenticated recently. */
  readonly maxUnauthenticatedPerSecond: number
  /** One unauthenticated host's share of that rate. By default, it is unlimited. */
  readonly maxPerUnknownHostPerSecond?: number
}

/** The exceeded limit, used as a metric label. */
export type RateRefusal = 'rate' | 'strangers'

const windowMs = 1_000
const maxHosts = 4_096
/** A host counts as a member's for this long after an authentication. */
const knownForMs = 86_400_000

interface Window {
  sinceMs: number
  count: number
}

/**
 * Rate-limits new connections by source host. Unauthenticated hosts share one limit, which does not affect members.
 * Addresses can be forged, so this limits work and grants no trust.
 */
export class HostRates {
  readonly #limits: HostRateLimits
  readonly #clock: Clock
  readonly #hosts = createLru<string, Window>(maxHosts)
  readonly #unauthenticated: Window = { sinceMs: Number.NEGATIVE_INFINITY, count: 0 }
  readonly #authenticatedMs = createLru<string, number>(maxHosts)

  constructor(limits: HostRateLimits, clock: Clock) {
    this.#limits = limits
    this.#clock = clock
  }

  /** Counts a connection. Returns the exceeded limit, or undefined to accept it. */
  refusal(address: string): RateRefusal | undefined {
    const host = hostKey(address)
    const nowMs = this.#clock.monotonicMs()
    let window = this.#hosts.peek(host)
    if (window === undefined || nowMs - window.sinceMs >= windowMs) {
      window = { sinceMs: nowMs, count: 0 }
      this.#hosts.set(host, window)
    }
    if (++window.count > this.#limits.maxPerHostPerSecond) return 'rate'
    const authenticatedMs = this.#authenticatedMs.peek(host)
    if (authenticatedMs !== undefined && nowMs - authenticatedMs < knownForMs) return undefined
    if (window.count > (this.#limits.maxPerUnknownHostPerSecond ?? Number.POSITIVE_INFINITY)) return 'rate'
    if (nowMs - this.#unauthenticated.sinceMs >= windowMs) {
      this.#unauthenticated.sinceMs = nowMs
      this.#unauthenticated.count = 0
    }
    return ++this.#unauthenticated.count > this.#limits.maxUnauthenticatedPerSecond ? 'strangers' : undefined
  }

  /** Records a successful authentication from this host. */
  met(address: string): void {
    this.#authenticatedMs.set(hostKey(address), this.#clock.monotonicMs())
  }
}

/** `::ffff:10.0.0.1`, as a dual-stack socket reports an IPv4 address, becomes `10.0.0.1`. */
export function plainHost(host: string): string {
  return /^::ffff:\d+\.\d+\.\d+\.\d+$/i.test(host) ? host.slice(7) : host
}

/** Removes the zone from a link-local address, because not every caller knows it. */
function hostKey(address: string): string {
  return plainHost(address).replace(/%.*$/, '')
}
