/**
 * Handles items in order, but only a few in each turn of the event loop. Node.js empties a thread's message queue before
 * it runs timers or reads sockets, so a burst of messages would otherwise delay heartbeats.
 */
export class TurnQueue<T> {
  readonly #maxPerTurn: number
  readonly #handle: (item: T) => void
  readonly #waiting: T[] = []
  #handled = 0

  constructor(maxPerTurn: number, handle: (item: T) => void) {
    this.#maxPerTurn = maxPerTurn
    this.#handle = handle
  }

  /** Handles the item immediately if this turn allows another one. The sender must limit its pending items. */
  push(item: T): void {
    if (this.#handled < this.#maxPerTurn) this.#run(item)
    else this.#waiting.push(item)
  }

  /** Handles all waiting items now. */
  flush(): void {
    for (const item of this.#waiting.splice(0)) this.#handle(item)
  }

  #run(item: T): void {
    if (this.#handled++ === 0) setImmediate(() => this.#beginTurn())
    this.#handle(item)
  }

  #beginTurn(): void {
    this.#handled = 0
    for (const item of this.#waiting.splice(0, this.#maxPerTurn)) this.#run(item)
  }
}
