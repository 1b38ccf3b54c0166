/** Above this event loop utilization the thread is the bottleneck, so more holders would not help. */
const maxLoad = 0.7
const watchMs = 100
/** Up to this many concurrent transfers in a thread may each use the full stripe width. */
const fullWidthTransfers = 2

/** How many parts of a body may be fetched before their turn. It grows while the network is the bottleneck. */
export class StripeWidth {
  parts = 0
  #watchedMs: number
  /** Time spent waiting for the client since `#watchedMs`. */
  #clientMs = 0

  constructor(nowMs: number) {
    this.#watchedMs = nowMs
  }

  waitedForClient(waitedMs: number): void {
    this.#clientMs += waitedMs
  }

  /**
   * @param transfers the thread's running transfers. Many of them already keep all holders busy.
   * @param load measures the thread's utilization since its last call
   */
  update(nowMs: number, maxHolders: number, transfers: number, load: { sinceLast(): number }): void {
    const watchedMs = nowMs - this.#watchedMs
    if (watchedMs < watchMs) return
    const isWaiting = this.#clientMs < watchedMs / 2 && load.sinceLast() <= maxLoad
    const most = Math.floor((maxHolders * fullWidthTransfers) / Math.max(transfers, fullWidthTransfers))
    if (isWaiting && this.parts < most - 1) this.parts++
    this.#clientMs = 0
    this.#watchedMs = nowMs
  }
}
