import { setTimeout as delay } from 'node:timers/promises'
import { cpuWaitMs } from '../../../base/system/cpu-wait.ts'
import { every } from '../../../base/system/ticker.ts'
import type { WorkerTimes } from './plan/request-state.ts'
import { ThreadLoad } from './thread-load.ts'

/**
 * Measuring how long the thread has waited for a CPU needs a synchronous read of /proc. To spare short requests that cost, the
 * measurement begins only once a request has lasted this long.
 */
const lastingMs = 25

/** The thread that runs a transfer: its timers and its load. */
export interface Scheduler {
  /** Pending I/O is processed first, so a busy event loop causes no false timeout. Returns a function that cancels it. */
  after(delayMs: number, run: () => void): () => void
  /** The first run may be early. Returns a function that stops it. */
  every(intervalMs: number, run: () => void): () => void
  /** Rejects if the signal aborts. */
  sleep(delayMs: number, signal: AbortSignal): Promise<void>
  watchLoad(): Pick<ThreadLoad, 'sinceLast'>
  /** Measures the thread's time during one request. */
  watchTimes(): { read(): WorkerTimes; stop(): void }
}

export const threadScheduler: Scheduler = {
  after(delayMs, run) {
    let isCancelled = false
    const timer = setTimeout(() => setImmediate(() => isCancelled || run()), delayMs)
    return () => {
      isCancelled = true
      clearTimeout(timer)
    }
  },
  every,
  sleep: (delayMs, signal) => delay(delayMs, undefined, { signal }),
  watchLoad: () => new ThreadLoad(),
  watchTimes() {
    let startMs: number | undefined
    const timer = setTimeout(() => {
      startMs = cpuWaitMs()
    }, lastingMs)
    return {
      read: () => ({
        activeMs: performance.eventLoopUtilization().active,
        cpuWaitMs: startMs === undefined ? 0 : cpuWaitMs() - startMs,
      }),
      stop: () => clearTimeout(timer),
    }
  },
}
