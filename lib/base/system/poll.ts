import { FileChanges } from './file-changes.ts'
import { TaskQueue } from './task-queue.ts'
import { every } from './ticker.ts'

/** Runs a task periodically and on demand. Runs never overlap. */
export class Poll {
  readonly #act: () => Promise<void>
  readonly #intervalMs: number
  readonly #inputs: (() => readonly string[] | undefined) | undefined
  readonly #queue = new TaskQueue()
  readonly #changes = new FileChanges()
  #stopTimer: (() => void) | undefined
  #isWaiting = false

  /**
   * @param act must not throw
   * @param inputs returns the files and directories that `act` reads. Periodic runs are skipped while those are
   * unchanged. Undefined forces a run.
   */
  constructor(intervalMs: number, act: () => Promise<void>, inputs?: () => readonly string[] | undefined) {
    this.#intervalMs = intervalMs
    this.#act = act
    this.#inputs = inputs
  }

  start(): void {
    this.#stopTimer = every(this.#intervalMs, () => {
      if (this.#isWaiting) return
      this.#isWaiting = true
      void this.#queue.run(() => this.#actIfChanged())
    })
  }

  /** Queues a run after any current one, and resolves when it has finished. */
  now(): Promise<void> {
    return this.#queue.run(this.#act)
  }

  /** Stops the timer and waits for queued runs to finish. */
  async stop(): Promise<void> {
    this.#stopTimer?.()
    await this.#queue.settled()
    this.#changes.reset()
  }

  async #actIfChanged(): Promise<void> {
    try {
      const paths = this.#inputs?.()
      if (paths === undefined || (await this.#changes.take(paths))) await this.#act()
    } finally {
      this.#isWaiting = false
    }
  }
}
