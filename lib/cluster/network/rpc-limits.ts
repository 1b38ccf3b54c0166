/** Limits for `PeerRpc`. With the defaults, a node with 64 connections uses a few tens of megabytes. */
export const defaultRpcLimits = {
  maxRequestSizeBytes: 2 ** 20,
  /** Maximum size of one response frame. */
  maxAnswerFrameSizeBytes: 2 ** 20,
  /** Maximum number of concurrent inbound requests. */
  maxInbound: 128,
  maxInboundPerPeer: 16,
  /** Maximum number of concurrent outbound requests. */
  maxOutbound: 256,
  maxOutboundPerPeer: 32,
  /** Time allowed for a peer to send its request after opening a stream. */
  requestTimeoutMs: 5_000,
  /** The stream is aborted if the peer stops reading the response for this long. */
  stallTimeoutMs: 15_000,
  /** Maximum response data buffered for a slow reader. */
  maxBufferedBytes: 256 * 1024,
}

export type RpcLimits = Readonly<typeof defaultRpcLimits>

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
