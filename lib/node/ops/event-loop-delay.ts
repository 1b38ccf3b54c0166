import { monitorEventLoopDelay } from 'node:perf_hooks'
import type { Metrics } from '../../base/core/ports.ts'

/** The sampling interval. It is long because each sample wakes the thread. A stall may be underreported by up to this much. */
const resolutionMs = 100
/** Sampling stops after this time without a scrape. */
const idleMs = 120_000
const quantiles = [0.5, 0.99, 1] as const

/**
 * Reports event loop delay quantiles since the previous scrape. Sampling runs only while metrics are being scraped, so
 * the first report is empty.
 */
export class EventLoopDelay {
  #histogram: ReturnType<typeof monitorEventLoopDelay> | undefined
  #timer: NodeJS.Timeout | undefined

  report(metrics: Pick<Metrics, 'set'>): void {
    const histogram = this.#histogram
    if (histogram === undefined) {
      this.#histogram = monitorEventLoopDelay({ resolution: resolutionMs })
      this.#histogram.enable()
      this.#timer = setTimeout(() => this.stop(), idleMs).unref()
      return
    }
    this.#timer?.refresh()
    if (histogram.count === 0) return
    for (const quantile of quantiles) {
      // Each recorded value includes the sampling interval.
      const delayMs = Math.max(0, histogram.percentile(quantile * 100) / 1e6 - resolutionMs)
      const label = quantile === 1 ? 'max' : String(quantile)
      metrics.set('starling_event_loop_delay_seconds', delayMs / 1000, { quantile: label })
    }
    histogram.reset()
  }

  stop(): void {
    clearTimeout(this.#timer)
    this.#histogram?.disable()
    this.#histogram = undefined
  }
}
