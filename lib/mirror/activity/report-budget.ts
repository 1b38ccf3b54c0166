import type { Clock } from '../../base/core/ports.ts'

/** 75 KB a minute. */
const bytesPerMs = 1.25
/** A report is never older than this, however large the pods are. */
const maxPauseMs = 60_000

/** Spaces the lists of pods that a report repeats while pods are failing, so that larger pods do not mean more traffic. */
export class ReportBudget {
  readonly #clock: Clock
  #sizeBytes = 0
  #lastMs = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Returns the options for the lists of one update. */
  begin() {
    this.#sizeBytes = 0
    this.#lastMs = this.#clock.monotonicMs()
    const onResponse = (sizeBytes: number) => {
      this.#sizeBytes += sizeBytes
    }
    return { mayBeStale: true, onResponse } as const
  }

  /** The remaining time until the next update. Each failing pod adds to the budget. */
  pauseMs(failingPods: number): number {
    const costMs = Math.min(maxPauseMs, this.#sizeBytes / bytesPerMs / Math.max(1, failingPods))
    return Math.max(0, this.#lastMs + costMs - this.#clock.monotonicMs())
  }
}
