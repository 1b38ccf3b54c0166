import type { Clock } from './ports.ts'

/** A connection younger than this probably has its first request in transit. */
export const freshMs = 5000
/** Stalled clients may keep their memory for minutes, so they give way once they have this share of the connections. */
const stalledShare = 1 / 4

/**
 * Limits the connections of an HTTP listener. At the limit, an idle connection gives way to a new one, because clients keep connections
 * that they never use again. A connection is idle if it has no running request, and has either sent one before or is no longer fresh.
 * If none is idle, a connection whose client has stopped reading gives way, so that slow clients cannot lock out the others.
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
  /** The connections whose responses wait for their clients, longest wait first. */
  readonly #stalled = new Set<C>()

  constructor(max: number, clock: Clock) {
    this.#max = max
    this.#clock = clock
  }

  /** Whether a new connection must be refused. */
  get isFull(): boolean {
    return this.#requests.size >= this.#max && this.#nextToClose() === undefined
  }

  /** The number of connections that have a running request or have not sent their first one. */
  get inUse(): number {
    return this.#requests.size - this.#finished.size
  }

  /**
   * Tracks a connection until `left` is called. It returns the connection that must be closed, if any. That is the new one if no
   * other can give way at the limit, because the listener may have become full during its handshake.
   */
  entered(connection: C): C | undefined {
    const [stalled] = this.#stalled.size >= stalledShare * this.#max ? this.#stalled : []
    const closed = this.#requests.size >= this.#max ? (this.#nextToClose() ?? connection) : stalled
    this.#requests.set(connection, 0)
    this.#openedMs.set(connection, this.#clock.monotonicMs())
    if (closed !== undefined) this.left(closed)
    return closed
  }

  /** A request begins (1) or ends (-1). */
  count(connection: C, change: 1 | -1): void {
    const before = this.#requests.get(connection)
    if (before === undefined) return
    this.#requests.set(connection, before + change)
    this.#openedMs.delete(connection)
    if (change === -1) this.#stalled.delete(connection)
    if (before + change === 0) this.#finished.add(connection)
    else this.#finished.delete(connection)
  }

  /** The client of a running request has stopped reading, or reads again. */
  setStalled(connection: C, isStalled: boolean): void {
    if (isStalled && this.#requests.get(connection)) this.#stalled.add(connection)
    else this.#stalled.delete(connection)
  }

  left(connection: C): void {
    this.#stalled.delete(connection)
    this.#requests.delete(connection)
    this.#openedMs.delete(connection)
    this.#finished.delete(connection)
  }

  #nextToClose(): C | undefined {
    const [unused] = this.#openedMs
    if (unused !== undefined && this.#clock.monotonicMs() - unused[1] >= freshMs) return unused[0]
    const [finished] = this.#finished
    const [stalled] = this.#stalled
    return finished ?? stalled
  }
}
