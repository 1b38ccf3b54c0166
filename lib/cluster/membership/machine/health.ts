/**
 * The local health multiplier (Lifeguard §3.1). A node that appears to be slow extends its probe timeouts, so that it
 * raises fewer false suspicions.
 */
export class LocalHealth {
  readonly #max: number
  #score = 0

  constructor(max: number) {
    this.#max = max
  }

  /** 0 is healthy. */
  get score(): number {
    return this.#score
  }

  /** Use a positive delta for evidence that this node is slow, and a negative one for evidence that it is healthy. */
  adjust(delta: number): void {
    this.#score = Math.min(this.#max, Math.max(0, this.#score + delta))
  }

  stretch(durationMs: number): number {
    return durationMs * (this.#score + 1)
  }
}
