/** Limits for `PeerRpc`. With the defaults, a node with 64 connections uses a few tens of megabytes. */
export interface RpcLimits {
  readonly maxRequestSizeBytes: number
  /** Maximum size of one response frame. */
  readonly maxAnswerFrameSizeBytes: number
  /** Maximum number of concurrent inbound requests. */
  readonly maxInbound: number
  readonly maxInboundPerPeer: number
  /** Maximum number of concurrent outbound requests. */
  readonly maxOutbound: number
  readonly maxOutboundPerPeer: number
  /** Time allowed for a peer to send its request after opening a stream. */
  readonly requestTimeoutMs: number
  /** The stream is aborted if the peer stops reading the response for this long. */
  readonly stallTimeoutMs: number
  /** Maximum response data buffered for a slow reader. */
  readonly maxBufferedBytes: number
}

export const defaultRpcLimits: RpcLimits = {
  maxRequestSizeBytes: 2 ** 20,
  maxAnswerFrameSizeBytes: 2 ** 20,
  maxInbound: 128,
  maxInboundPerPeer: 16,
  maxOutbound: 256,
  maxOutboundPerPeer: 32,
  requestTimeoutMs: 5_000,
  stallTimeoutMs: 15_000,
  maxBufferedBytes: 256 * 1024,
}

/** Limits concurrent operations, both in total and per key. */
export class InFlight<K> {
  readonly #max: number
  readonly #maxPerKey: number
  readonly #counts = new Map<K, number>()
  #total = 0

  constructor(max: number, maxPerKey: number) {
    this.#max = max
    this.#maxPerKey = maxPerKey
  }

  get total(): number {
    return this.#total
  }

  /** Acquires a slot and returns its release function, or undefined if a limit is reached. */
  enter(key: K): (() => void) | undefined {
    const count = this.#counts.get(key) ?? 0
    if (this.#total >= this.#max || count >= this.#maxPerKey) return undefined
    this.#total++
    this.#counts.set(key, count + 1)
    let left = false
    return () => {
      if (left) return
      left = true
      this.#total--
      const now = (this.#counts.get(key) ?? 1) - 1
      if (now === 0) this.#counts.delete(key)
      else this.#counts.set(key, now)
    }
  }
}
