import { Meter } from './meter.ts'

/**
 * The rate at which a peer sends a response that has begun. It ranks the holders for Starling's own copies, which use only the first one.
 * An estimate that is too high therefore corrects itself, but one that is too low stays, so this errs on the high side:
 * - The wait for the first byte does not count. A new holder spends it verifying its copy.
 * - One slow response at most halves the estimate, because either node may have lacked CPU time.
 */
export class BodyRate {
  /** Undefined until enough data has arrived. */
  bytesPerSecond: number | undefined
  /** The data since the last estimate. */
  #meter = new Meter()

  /** @param waitedMs excludes the wait for the first byte */
  add(bytes: number, waitedMs: number, nowMs: number): void {
    this.#meter.add(bytes, waitedMs, nowMs)
  }

  responseEnded(): void {
    const { measured } = this.#meter
    if (measured === undefined) return
    this.bytesPerSecond = Math.max(measured, (this.bytesPerSecond ?? 0) / 2)
    this.#meter = new Meter()
  }
}
