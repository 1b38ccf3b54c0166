import { progressIntervalMs } from '../../../base/core/lookup.ts'
import { sourcePolicy } from './policy.ts'

const markIntervalMs = 250
const maxMarks = 1024

/** Measures throughput over the time spent waiting for data, so that a slow client does not make a source look slow. */
export class Meter {
  /** Earlier values of the totals, oldest first. */
  readonly #marks = [{ waitedMs: 0, bytes: 0 }]
  #waitedMs = 0
  #bytes = 0
  /** Recent time that no report has counted yet. Concurrent requests wait during the same time, which counts once. */
  #uncountedMs = 0
  updatedMs = Number.NEGATIVE_INFINITY

  add(bytes: number, waitedMs: number, nowMs: number): void {
    const availableMs = Math.min(
      this.#uncountedMs + nowMs - this.updatedMs,
      Math.max(waitedMs, progressIntervalMs),
    )
    const countedMs = Math.min(waitedMs, availableMs)
    this.#uncountedMs = availableMs - countedMs
    this.updatedMs = nowMs
    this.#waitedMs += countedMs
    this.#bytes += bytes
    if (this.#waitedMs - (this.#marks.at(-1)?.waitedMs ?? 0) < markIntervalMs) return
    if (this.#marks.push({ waitedMs: this.#waitedMs, bytes: this.#bytes }) > maxMarks) this.#marks.shift()
  }

  /** Bytes per second during at least the last `windowMs` of waiting, or undefined if there was less waiting. */
  rate(windowMs: number, unseenBytes = 0): number | undefined {
    const mark = this.#marks.findLast(({ waitedMs }) => this.#waitedMs - waitedMs >= windowMs)
    return mark && ((this.#bytes - mark.bytes + unseenBytes) * 1000) / (this.#waitedMs - mark.waitedMs)
  }

  get waitedMs(): number {
    return this.#waitedMs
  }

  /** The waiting time since data last arrived faster than this for `measuredMs`. Undefined if it never has. */
  sinceFasterMs(bytesPerSecond: number, burstBytes = 0): number | undefined {
    const span = sourcePolicy.measuredMs / markIntervalMs
    const mark = this.#marks.findLast(({ bytes, waitedMs }, index) => {
      const from = this.#marks[index - span]
      return from && (bytes - from.bytes - burstBytes) * 1000 > bytesPerSecond * (waitedMs - from.waitedMs)
    })
    return mark && this.#waitedMs - mark.waitedMs
  }

  /**
   * An upper bound of the current rate, if this many bytes may have arrived unseen. A longer window gives a tighter
   * bound, unless the rate has risen since.
   */
  maxRate(unseenBytes: number): number | undefined {
    const { measuredMs } = sourcePolicy
    let lowest = this.rate(this.#waitedMs, unseenBytes)
    for (let windowMs = measuredMs; lowest !== undefined && windowMs < this.#waitedMs; windowMs *= 1.5)
      lowest = Math.min(lowest, this.rate(windowMs, unseenBytes) ?? lowest)
    // Data that has just become visible may have arrived earlier.
    const recent = this.rate(2 * measuredMs, -unseenBytes) ?? 0
    return lowest === undefined || this.#waitedMs < measuredMs ? undefined : Math.max(lowest, recent)
  }

  /** The latest rate, if there is enough evidence for one. */
  get measured(): number | undefined {
    const { measuredMs, measuredBytes } = sourcePolicy
    const overall = (this.#bytes * 1000) / Math.max(1, this.#waitedMs)
    return this.rate(measuredMs) ?? (this.#bytes >= measuredBytes ? overall : undefined)
  }
}
