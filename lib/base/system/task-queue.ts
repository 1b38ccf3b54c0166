/** Runs tasks one at a time, in submission order. */
export class SerialQueue {
  #last: Promise<unknown> = Promise.resolve()

  /** Queues a task and returns its result. A failed task does not block later ones. */
  run<T>(task: () => Promise<T>): Promise<T> {
    const result = this.#last.then(task)
    this.#last = result.catch(() => undefined)
    return result
  }

  /** Resolves when all tasks queued so far have finished. */
  async settled(): Promise<void> {
    await this.#last
  }
}
