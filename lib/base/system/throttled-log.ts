import type { Clock, Logger } from '../core/ports.ts'

const windowMs = 60_000
const maxKeys = 256

/**
 * Logs at most one warning per key per minute and reports the suppressed count with the next one. This prevents remote
 * clients from flooding the log.
 */
export class ThrottledLog {
  readonly #logger: Logger
  readonly #clock: Clock
  readonly #keys = new Map<string, { sinceMs: number; suppressed: number }>()

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger
    this.#clock = clock
  }

  /** `fields` is called only when the line is written. Keys must come from a small closed set. */
  warn(key: string, message: string, fields: () => object): void {
    const nowMs = this.#clock.monotonicMs()
    const known = this.#keys.get(key)
    if (known !== undefined && nowMs - known.sinceMs < windowMs) {
      known.suppressed++
      return
    }
    if (known === undefined && this.#keys.size >= maxKeys) return
    this.#keys.set(key, { sinceMs: nowMs, suppressed: 0 })
    const suppressed = known?.suppressed ?? 0
    this.#logger.warn(suppressed === 0 ? fields() : { ...fields(), suppressed }, message)
  }
}
