/** One number that several threads may read and change. */
export interface RateCell {
  read(): number
  /** Compare-and-swap: false if the value is no longer `before`. */
  replace(before: number, after: number): boolean
}

/** The burst allowance, in milliseconds at the full rate. */
const burstMs = 100

/**
 * A token bucket whose state is one number, the theoretical arrival time of the next byte, so that threads can share it without
 * a lock (ITU-T I.371, generic cell rate algorithm as virtual scheduling). Bytes are charged when they are requested.
 *
 * @param nowMs from a clock that all threads of the cell share
 * @returns the milliseconds to wait before sending these bytes
 */
export function chargeBytes(cell: RateCell, bytes: number, bytesPerSecond: number, nowMs: number): number {
  if (bytesPerSecond === Number.POSITIVE_INFINITY) return 0
  for (;;) {
    const nextAllowedMs = cell.read()
    const after = Math.max(nextAllowedMs, nowMs) + (bytes * 1000) / bytesPerSecond
    if (cell.replace(nextAllowedMs, after)) return Math.max(0, nextAllowedMs - burstMs - nowMs)
  }
}
