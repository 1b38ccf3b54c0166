import type { FlowConfig } from '../../../../base/core/config.ts'
import { chargeBytes, type RateCell } from './rate-limit.ts'

/** Requests and bytes in one direction, counted by all threads of a node together. */
export interface FlowState {
  /** Counts requests of a peer that begin (1) or end (-1); returns how many there are then. */
  count(peer: string, change: 1 | 0 | -1): { readonly total: number; readonly ofPeer: number }
  /** The number of peers with running requests, counting this one in any case. */
  peersWith(peer: string): number
  /** Bytes charged to one peer, or, without one, to all. */
  charged(peer?: string): RateCell
}

/** Each response needs at least one 256 KiB block per second, or it would appear stalled. */
const minShareBytes = 256 * 2 ** 10

/** The number of concurrent requests that a rate can sustain. */
function sustainableRequests(atOnce: number, bytesPerSecond: number): number {
  return Math.min(atOnce, Math.max(1, Math.floor(bytesPerSecond / minShareBytes)))
}

/** A concurrency slot for one request. The owner must free it. */
export class FlowSlot {
  readonly #count: (change: 1 | -1) => void
  #isHeld = true

  constructor(count: (change: 1 | -1) => void) {
    this.#count = count
  }

  get isHeld(): boolean {
    return this.#isHeld
  }

  free(): void {
    if (this.#isHeld) this.#count(-1)
    this.#isHeld = false
  }

  /** Takes the slot again, even above the limit: running requests have priority over new ones. */
  resume(): void {
    if (!this.#isHeld) this.#count(1)
    this.#isHeld = true
  }
}

/**
 * Limits the concurrency and bandwidth of uploads or downloads, per peer and in total. Excess requests are rejected
 * rather than queued, so that they move to a less popular holder.
 */
export class TransferLimiter {
  readonly #state: FlowState
  readonly #share: number
  #limits: FlowConfig

  /** @param share the part of the slots up to which `take` succeeds */
  constructor(limits: FlowConfig, state: FlowState, share = 1) {
    this.#share = share
    this.#limits = limits
    this.#state = state
  }

  /** Running requests keep their slots. */
  setLimits(limits: FlowConfig): void {
    this.#limits = limits
  }

  /** The same counters, for requests that get a slot only while half of the slots are free. */
  halved(): TransferLimiter {
    return new TransferLimiter(this.#limits, this.#state, 0.5)
  }

  /** Undefined if no slot is free. */
  take(peer: string): FlowSlot | undefined {
    const { atOnce, atOncePerPeer, bytesPerSecond, bytesPerSecondPerPeer } = this.#limits
    const { total, ofPeer } = this.#state.count(peer, 1)
    if (
      total <= Math.ceil(this.#share * sustainableRequests(atOnce, bytesPerSecond)) &&
      ofPeer <= Math.ceil(this.#share * sustainableRequests(atOncePerPeer, bytesPerSecondPerPeer))
    ) {
      return new FlowSlot((change) => void this.#state.count(peer, change))
    }
    this.#state.count(peer, -1)
    return undefined
  }

  /** Counts the running requests and their peers. `peer` is counted even if it has no request yet. */
  loadWith(peer: string): { readonly peers: number; readonly requests: number } {
    return { peers: this.#state.peersWith(peer), requests: this.#state.count(peer, 0).total }
  }

  /** Charges bytes to the peer's limit and the total limit. Returns the required delay in milliseconds. */
  delayMs(peer: string, bytes: number, nowMs: number): number {
    const { bytesPerSecond, bytesPerSecondPerPeer } = this.#limits
    if (bytesPerSecond === Number.POSITIVE_INFINITY && bytesPerSecondPerPeer === Number.POSITIVE_INFINITY) {
      return 0
    }
    return Math.max(
      chargeBytes(this.#state.charged(), bytes, bytesPerSecond, nowMs),
      chargeBytes(this.#state.charged(peer), bytes, bytesPerSecondPerPeer, nowMs),
    )
  }
}
