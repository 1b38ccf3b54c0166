/** A batch is sent after a pause this long, so that the end of a burst is not held back. */
const quietMs = 20
/** The longest delay of an item, and the pause after which an item is sent immediately. */
const intervalMs = 100
const maxItems = 256

/**
 * Batches messages between threads, preserving their order, because waking the receiver costs more than the message.
 * Infrequent messages are not delayed.
 */
export class MessageBatch<T> {
  readonly #send: (items: readonly T[]) => void
  #items: T[] = []
  #sentMs = Number.NEGATIVE_INFINITY
  #timer: NodeJS.Timeout | undefined

  constructor(send: (items: readonly T[]) => void) {
    this.#send = send
  }

  push(item: T): void {
    this.#items.push(item)
    const leftMs = this.#sentMs + intervalMs - performance.now()
    if (leftMs <= 0 || this.#items.length >= maxItems) this.flush()
    else if (this.#timer === undefined) this.#timer = setTimeout(() => this.flush(), quietMs)
    else if (leftMs > quietMs) this.#timer.refresh()
  }

  /** Sends any pending items. */
  flush(): void {
    if (this.#timer !== undefined) {
      clearTimeout(this.#timer)
      this.#timer = undefined
    }
    if (this.#items.length === 0) return
    const items = this.#items
    this.#items = []
    this.#sentMs = performance.now()
    this.#send(items)
  }
}
