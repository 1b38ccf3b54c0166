import { setImmediate as turn } from 'node:timers/promises'

const stepMs = 10

/** A clock and timers that the test advances manually. */
export class ManualTime {
  nowMs = 1e6
  readonly clock = { monotonicMs: () => this.nowMs, wallMs: () => this.nowMs }
  readonly timers = {
    after: (delayMs: number, run: () => void) => void this.#due.add({ atMs: this.nowMs + delayMs, run }),
    turn: async () => undefined,
  }
  readonly #due = new Set<{ readonly atMs: number; readonly run: () => void }>()

  async pass(durationMs: number, each: () => void = () => undefined): Promise<void> {
    for (const endMs = this.nowMs + durationMs; this.nowMs < endMs;) {
      this.nowMs += stepMs
      each()
      for (const timer of [...this.#due]) {
        if (timer.atMs > this.nowMs || !this.#due.delete(timer)) continue
        timer.run()
      }
      await turn()
    }
  }
}
