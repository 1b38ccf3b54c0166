// Preloaded with `--import` into a node, this module advances the clocks of its main thread by the `ClockShift` in the file CLOCK_SHIFT.
// Timers keep their real durations.

import { readFileSync } from 'node:fs'
import { isMainThread } from 'node:worker_threads'

export interface ClockShift {
  /** Both clocks have advanced by this time. */
  readonly passedMs: number
  /** The error of the wall clock. */
  readonly aheadMs: number
}

if (isMainThread) {
  const read = (): ClockShift => JSON.parse(readFileSync(process.env.CLOCK_SHIFT ?? '', 'utf8'))
  let shift = read()
  setInterval(() => {
    shift = read()
  }, 100).unref()
  const [wallMs, monotonicMs] = [Date.now, performance.now.bind(performance)]
  Date.now = () => wallMs() + shift.passedMs + shift.aheadMs
  performance.now = () => monotonicMs() + shift.passedMs
}
