import { type EventLoopUtilization, performance } from 'node:perf_hooks'

/** Measures the event loop utilization between calls, from 0 to 1. */
export class ThreadLoad {
  #last: EventLoopUtilization = performance.eventLoopUtilization()

  sinceLast(): number {
    const now = performance.eventLoopUtilization()
    const { utilization } = performance.eventLoopUtilization(now, this.#last)
    this.#last = now
    return utilization
  }
}
