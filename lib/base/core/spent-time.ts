/** The time since a request's previous report, and the parts of it that do not show the peer's rate. */
export interface SpentTime {
  readonly totalMs: number
  /** The worker had data to forward, but no CPU. */
  readonly starvedMs: number
  /** It fetched the data for the verification, before it read the body. */
  readonly setupMs: number
  /** The part of its waiting time that preceded the response's first byte. */
  readonly latencyMs: number
  /** The number of chunks that it has read. */
  readonly chunks: number
}
