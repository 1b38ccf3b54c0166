/** Runs a limited number of tasks concurrently, by default one. The others wait in order of arrival. */
export class TaskQueue {
  readonly #waiting: (() => void)[] = []
  #free: number
  #finished: Promise<void> = Promise.resolve()

  constructor(concurrency = 1) {
    this.#free = concurrency
  }

  /** Queues a task and returns its result. The task never starts synchronously, and its failure does not block later ones. */
  run<T>(task: () => Promise<T>): Promise<T> {
    const result = this.#acquire().then(task)
    const finished = result.then(this.#release, this.#release)
    this.#finished = this.#finished.then(() => finished)
    return result
  }

  /** Resolves when all tasks queued so far have finished. */
  settled(): Promise<void> {
    return this.#finished
  }

  #acquire(): Promise<void> {
    if (this.#free === 0) return new Promise((resolve) => this.#waiting.push(resolve))
    this.#free--
    return Promise.resolve()
  }

  readonly #release = (): void => {
    const next = this.#waiting.shift()
    if (next === undefined) this.#free++
    else next()
  }
}
