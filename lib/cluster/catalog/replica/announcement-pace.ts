import type { Rng } from '../../../base/core/ports.ts'

/** Delay that lets related changes share one announcement. */
const batchMs = 25
/** Minimum interval between announcements for one registry. */
const baseGapMs = 100
/** A longer delay is pointless: by then, periodic comparisons have run. */
const maxGapMs = 30_000
/** Incoming message rate above which announcements are throttled. This rate costs about a tenth of a CPU core. */
const basePerSecond = 100
const windowMs = 2_000

/**
 * Delay before the last delta of a burst is followed by a bare checkpoint. Peers detect a lost message only when a
 * later one arrives.
 */
export const reminderMs = { min: 1_000, max: 2_000 } as const

/**
 * Throttles announcements according to cluster load. The interval is 100 ms × (incoming messages per second / 100)³,
 * between 100 ms and 30 s. Changes in one interval share a message, so 10,000 constantly changing nodes send a few
 * hundred messages per second. See lib/SIMULATIONS.md.
 */
export class AnnouncementPace {
  #windowStartMs = 0
  #heardNow = 0
  #heardBefore = 0

  /** Records an incoming message at a monotonic time. */
  heard(nowMs: number): void {
    this.#advance(nowMs)
    this.#heardNow++
  }

  /** Incoming messages per second, averaged over two seconds. */
  perSecond(nowMs: number): number {
    this.#advance(nowMs)
    const share = (nowMs - this.#windowStartMs) / windowMs
    return ((this.#heardBefore * (1 - share) + this.#heardNow) * 1000) / windowMs
  }

  /** Whether the incoming rate is high enough to skip reminders and rely on comparisons. */
  isBusy(nowMs: number): boolean {
    return this.perSecond(nowMs) > basePerSecond
  }

  /** The current interval between two announcements for a registry. */
  gapMs(nowMs: number): number {
    const load = Math.max(1, this.perSecond(nowMs) / basePerSecond)
    return Math.min(maxGapMs, baseGapMs * load ** 3)
  }

  /**
   * Returns the delay before announcing a new change. Under load, the delay is 0.5 to 1.5 times the interval,
   * randomized so that nodes do not announce simultaneously.
   * @param sentMs monotonic time of the registry's last announcement, or negative infinity
   */
  waitMs(nowMs: number, sentMs: number, rng: Rng): number {
    const gapMs = this.gapMs(nowMs)
    return gapMs > baseGapMs ? gapMs * (0.5 + rng.next()) : Math.max(batchMs, gapMs - (nowMs - sentMs))
  }

  #advance(nowMs: number): void {
    const passedMs = nowMs - this.#windowStartMs
    if (passedMs < windowMs) return
    this.#heardBefore = passedMs < 2 * windowMs ? this.#heardNow : 0
    this.#heardNow = 0
    this.#windowStartMs += Math.floor(passedMs / windowMs) * windowMs
  }
}
