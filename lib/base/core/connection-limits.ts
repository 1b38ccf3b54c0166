import { type HostRateLimits, HostRates, plainHost } from './host-rates.ts'
import type { Clock } from './ports.ts'

export interface ConnectionBounds extends HostRateLimits {
  /** The limit on authenticated connections: see `ConnectionSlots`. */
  readonly maxConnections: number
  /** The limits on unauthenticated connections, in total and per address. */
  readonly maxUnauthenticated: number
  readonly maxUnauthenticatedPerHost: number
  readonly maxPerUnknownHostPerSecond: number
}

/** The reason for closing a connection, used as a metric label. */
export type ConnectionRefusal = 'connections' | 'strangers' | 'host' | 'rate'

/**
 * The limits for unauthenticated clients. A member's handshake takes far less than a second, so even 300 connections
 * per second from its own address do not lock it out.
 */
export const unauthenticatedLimits: Omit<ConnectionBounds, 'maxConnections'> = {
  maxUnauthenticated: 512,
  maxUnauthenticatedPerHost: 384,
  maxPerHostPerSecond: 1_024,
  maxUnauthenticatedPerSecond: 512,
  maxPerUnknownHostPerSecond: 384,
}

/**
 * Limits unauthenticated connections by evicting the oldest. A member completes its handshake long before it becomes
 * the oldest, however many idle clients share its address.
 */
export class ConnectionLimits<C extends object> {
  readonly #bounds: ConnectionBounds
  readonly #rates: HostRates
  /** Unauthenticated connections by address, oldest first. */
  readonly #unauthenticated = new Map<string, Set<C>>()
  readonly #hostOf = new Map<C, string>()

  constructor(bounds: ConnectionBounds, clock: Clock) {
    this.#bounds = bounds
    this.#rates = new HostRates(bounds, clock)
  }

  /** Returns the reason for refusing a new connection, or undefined to accept it. */
  refusal(address: string): ConnectionRefusal | undefined {
    return this.#rates.refusal(address)
  }

  /** Tracks a connection until `left` is called. Returns the connection to evict, if any. */
  entered(
    connection: C,
    address: string,
  ): { readonly end: C; readonly reason: ConnectionRefusal } | undefined {
    const host = plainHost(address)
    const own = this.#unauthenticated.get(host) ?? new Set()
    own.add(connection)
    this.#unauthenticated.set(host, own)
    this.#hostOf.set(connection, host)
    if (own.size > this.#bounds.maxUnauthenticatedPerHost) return this.#oldestOf(own, 'host')
    if (this.#hostOf.size <= this.#bounds.maxUnauthenticated) return undefined
    let most = own
    for (const others of this.#unauthenticated.values()) if (others.size > most.size) most = others
    return this.#oldestOf(most, 'strangers')
  }

  /** Marks the connection as authenticated. */
  proved(connection: C): void {
    const host = this.#hostOf.get(connection)
    if (host === undefined) return
    this.#rates.met(host)
    this.#forget(connection, host)
  }

  left(connection: C): void {
    const host = this.#hostOf.get(connection)
    if (host !== undefined) this.#forget(connection, host)
  }

  #oldestOf(connections: Set<C>, reason: ConnectionRefusal) {
    for (const end of connections) {
      this.left(end)
      return { end, reason }
    }
    return undefined
  }

  #forget(connection: C, host: string): void {
    this.#hostOf.delete(connection)
    const own = this.#unauthenticated.get(host)
    own?.delete(connection)
    if (own?.size === 0) this.#unauthenticated.delete(host)
  }
}
