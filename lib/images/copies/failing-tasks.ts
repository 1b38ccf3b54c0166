import { describeError } from '../../base/core/errors.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { ThrottledLog } from '../../base/system/throttled-log.ts'

/** A shorter failure may only be a restart of containerd. */
const persistentMs = 60_000
/** A failure is forgotten if its task does not run again in this time. */
const validMs = 600_000

/** Logs the failures of repeated background tasks, and reports those that persist. */
export class FailingTasks {
  readonly #clock: Clock
  readonly #log: ThrottledLog
  /** By message. */
  readonly #failures = new Map<string, { sinceMs: number; lastMs: number; error: string }>()

  constructor({ clock, log }: { readonly clock: Clock; readonly log: Logger }) {
    this.#clock = clock
    this.#log = new ThrottledLog(log, clock)
  }

  /**
   * Resolves to whether the task has succeeded. Never rejects.
   * @param message a constant that names the task's failure
   */
  async run(message: string, task: () => unknown): Promise<boolean> {
    try {
      await task()
      this.#failures.delete(message)
      return true
    } catch (thrown) {
      const [error, lastMs] = [describeError(thrown), this.#clock.monotonicMs()]
      const earlier = this.#failures.get(message)
      const sinceMs = earlier && lastMs - earlier.lastMs < validMs ? earlier.sinceMs : lastMs
      this.#failures.set(message, { sinceMs, lastMs, error })
      this.#log.warn(message, message, () => ({ error }))
      return false
    }
  }

  problems(): Problem[] {
    const nowMs = this.#clock.monotonicMs()
    return [...this.#failures]
      .filter(([, { sinceMs, lastMs }]) => lastMs - sinceMs >= persistentMs && nowMs - lastMs < validMs)
      .map(([message, { error }]) => problem('COPYING_FAILED', `this node ${message}: ${error}`))
  }
}
