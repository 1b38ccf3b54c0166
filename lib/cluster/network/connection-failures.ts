import { evictOldest } from '../../base/core/bounded.ts'
import type { Clock } from '../../base/core/ports.ts'

/** Failure reason: the remote process has this node's identity, so one machine is a clone of the other. */
export const ownIdentity = 'own-identity'

/** A recorded failure expires after this time. An isolated node retries sooner, which keeps its entries fresh. */
const validMs = 180_000
/** Duplicate-identity failures expire later, because a clone retries only every ten minutes. */
const cloneValidMs = 900_000
const maxKept = 128

/** A recent failure to establish a connection to or from a remote address. */
export interface ConnectionFailure {
  /** IP address of the other end. */
  readonly host: string
  /** Dialed address for outbound connections, source address for inbound ones. */
  readonly address: string
  readonly direction: 'inbound' | 'outbound'
  /** The step that failed. `connect` means that no TCP connection was established. */
  readonly gate: 'connect' | 'psk' | 'tls' | 'certificate'
  /** Reason code from a small fixed set, or a system error code if the TCP connect failed. */
  readonly reason: string
  /** Reason code sent by a peer that rejected this node's certificate. */
  readonly peerReason?: string | undefined
  readonly detail: string
  readonly times: number
  /** Time since the most recent occurrence. */
  readonly agoMs: number
}

/** Records recent connection failures by address, direction and reason. Evicts the oldest entry when full. */
export class ConnectionFailures {
  readonly #clock: Clock
  readonly #all = new Map<string, Omit<ConnectionFailure, 'agoMs'> & { readonly lastMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  note(failure: Omit<ConnectionFailure, 'times' | 'agoMs' | 'host'>): void {
    const host = hostOf(failure.address)
    const { direction, gate, reason } = failure
    // Inbound failures are keyed by host, because the source port changes with each connection.
    const key = [direction === 'inbound' ? host : failure.address, direction, gate, reason].join(' ')
    // Only the latest dial shows whether a process listens at the address.
    if (direction === 'outbound')
      for (const [old, { address, gate: before }] of this.#all)
        if (address === failure.address && (before === 'connect') !== (gate === 'connect'))
          this.#all.delete(old)
    const times = (this.#all.get(key)?.times ?? 0) + 1
    this.#all.delete(key)
    this.#all.set(key, { ...failure, host, times, lastMs: this.#clock.monotonicMs() })
    evictOldest(this.#all, maxKept)
  }

  /** Clears a host's failures after a successful connection. */
  met(host: string): void {
    for (const [key, failure] of this.#all) if (failure.host === host) this.#all.delete(key)
  }

  /** Returns the unexpired failures, oldest first. */
  current(): readonly ConnectionFailure[] {
    const nowMs = this.#clock.monotonicMs()
    for (const [key, { lastMs, reason }] of this.#all)
      if (nowMs - lastMs >= (reason === ownIdentity ? cloneValidMs : validMs)) this.#all.delete(key)
    return [...this.#all.values()].map(({ lastMs, ...failure }) => ({ ...failure, agoMs: nowMs - lastMs }))
  }
}

function hostOf(address: string): string {
  return address.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1')
}
