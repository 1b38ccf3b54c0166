/**
 * Handles items in order, but only a few in each turn of the event loop. Node.js empties a thread's message queue before
 * it runs timers or reads sockets, so a burst of messages would otherwise delay heartbeats.
 */
export class TurnQueue<T> {
  readonly #maxPerTurn: number
  readonly #maxWaiting: number
  readonly #handle: (item: T) => void
  readonly #waiting: T[] = []
  #handled = 0

  constructor(
    limits: { readonly maxPerTurn: number; readonly maxWaiting: number },
    handle: (item: T) => void,
  ) {
    this.#maxPerTurn = limits.maxPerTurn
    this.#maxWaiting = limits.maxWaiting
    this.#handle = handle
  }

  /** Handles the item immediately if this turn allows another one. A full queue handles its oldest item early, so none is lost. */
  push(item: T): void {
    if (this.#handled < this.#maxPerTurn) this.#run(item)
    else if (this.#waiting.push(item) > this.#maxWaiting) this.#handle(this.#waiting.shift() as T)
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
