import type { Clock } from './ports.ts'

/** A connection younger than this probably has its first request in transit. */
export const freshMs = 5000

/**
 * Limits the connections of an HTTP listener. At the limit, an idle connection gives way to a new one, because clients keep connections
 * that they never use again. A connection is idle if it has no running request, and has either sent one before or is no longer fresh.
 *
 * This also limits memory. Each open connection takes about 0.2 MiB, mostly for TLS and the HTTP parser, even while its response only
 * waits, so a queue of responses would not help. If no connection is idle, a new one is refused, so containerd uses the registry.
 */
export class ConnectionSlots<C> {
  readonly #max: number
  readonly #clock: Clock
  /** The number of running requests of each connection. */
  readonly #requests = new Map<C, number>()
  /** When each connection without a first request was opened, oldest first. */
  readonly #openedMs = new Map<C, number>()
  /** The connections whose requests have all ended, longest idle first. */
  readonly #finished = new Set<C>()

  constructor(max: number, clock: Clock) {
    this.#max = max
    this.#clock = clock
  }

  /** Whether a new connection must be refused. */
  get isFull(): boolean {
    return this.#requests.size >= this.#max && this.#nextIdle() === undefined
  }

  /** The number of connections that have a running request or have not sent their first one. */
  get inUse(): number {
    return this.#requests.size - this.#finished.size
  }

  /** Tracks a connection until `left` is called. Returns the idle connections that must be closed for it. */
  entered(connection: C): C[] {
    this.#requests.set(connection, 0)
    this.#openedMs.set(connection, this.#clock.monotonicMs())
    const evicted: C[] = []
    while (this.#requests.size > this.#max) {
      const idle = this.#nextIdle()
      if (idle === undefined) break
      this.left(idle)
      evicted.push(idle)
    }
    return evicted
  }

  /** A request begins (1) or ends (-1). */
  count(connection: C, change: 1 | -1): void {
    const before = this.#requests.get(connection)
    if (before === undefined) return
    this.#requests.set(connection, before + change)
    this.#openedMs.delete(connection)
    if (before + change === 0) this.#finished.add(connection)
    else this.#finished.delete(connection)
  }

  left(connection: C): void {
    this.#requests.delete(connection)
    this.#openedMs.delete(connection)
    this.#finished.delete(connection)
  }

  #nextIdle(): C | undefined {
    const [unused] = this.#openedMs
    if (unused !== undefined && this.#clock.monotonicMs() - unused[1] >= freshMs) return unused[0]
    const [finished] = this.#finished
    return finished
  }
}
