import { type FlightKey, keyText } from './planner/flight-key.ts'

const maxBlobs = 256
/** The worker gives up a lookup after 5 s. */
const maxWaitMs = 4000

interface Wait {
  readonly done: PromiseWithResolvers<void>
  timer: NodeJS.Timeout
}

/** Blobs that peers have requested from an image's leader just before its own containerd does. */
export class ExpectedBlobs {
  readonly #waits = new Map<string, Wait>()

  has(key: FlightKey): boolean {
    return this.#waits.has(keyText(key))
  }

  /** Resolves when the blob is requested, or when `remainingMs` is no longer positive. */
  async wait(key: FlightKey, remainingMs: () => number): Promise<void> {
    const known = this.#waits.get(keyText(key))
    if (known !== undefined || remainingMs() <= 0 || this.#waits.size >= maxBlobs) return known?.done.promise
    const checkAfter = (waitedMs: number) => {
      const delayMs = Math.min(remainingMs(), maxWaitMs - waitedMs)
      return setTimeout(() => {
        if (remainingMs() <= 0 || waitedMs + delayMs >= maxWaitMs) this.requested(key)
        else wait.timer = checkAfter(waitedMs + delayMs)
      }, delayMs)
    }
    const wait: Wait = { done: Promise.withResolvers(), timer: checkAfter(0) }
    this.#waits.set(keyText(key), wait)
    await wait.done.promise
  }

  requested(key: FlightKey): void {
    this.#end(keyText(key))
  }

  close(): void {
    for (const text of [...this.#waits.keys()]) this.#end(text)
  }

  #end(text: string): void {
    const wait = this.#waits.get(text)
    this.#waits.delete(text)
    clearTimeout(wait?.timer)
    wait?.done.resolve()
  }
}
