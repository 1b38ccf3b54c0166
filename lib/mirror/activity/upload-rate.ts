const windowSeconds = 5

/** Upload rate in bytes per second, averaged over the last five seconds. */
export class UploadRate {
  /** Monotonic milliseconds. */
  readonly #now: () => number
  /** Byte count per second, indexed by the second modulo the window size. */
  readonly #bytes = new Array<number>(windowSeconds).fill(0)
  #second = 0

  constructor(now: () => number) {
    this.#now = now
  }

  add(bytes: number): void {
    this.#advance()
    this.#bytes[this.#second % windowSeconds]! += bytes
  }

  perSecond(): number {
    this.#advance()
    return this.#bytes.reduce((sum, bytes) => sum + bytes, 0) / windowSeconds
  }

  #advance(): void {
    const second = Math.floor(this.#now() / 1000)
    const passed = Math.min(second - this.#second, windowSeconds)
    for (let step = 0; step < passed; step++) this.#bytes[(second - step) % windowSeconds] = 0
    this.#second = second
  }
}
