import { elapse } from './elapse.ts'

/** A rate limiter that all callers share, in order of arrival. */
export class Bucket {
  #bytesPerMs: number
  readonly #creditMs: number
  #freeMs = 0
  #held: Promise<void> = Promise.resolve()
  #release = (): void => {}

  /** @param creditMs callers that are late by less than this, as on a busy machine, may catch up */
  constructor(bytesPerSecond: number, creditMs = 0) {
    this.#bytesPerMs = bytesPerSecond / 1000
    this.#creditMs = creditMs
  }

  setRate(bytesPerSecond: number): void {
    this.#bytesPerMs = bytesPerSecond / 1000
  }

  hold(): void {
    this.#held = new Promise((resolve) => {
      this.#release = resolve
    })
  }

  release(): void {
    this.#release()
  }

  async take(bytes: number): Promise<void> {
    await this.#held
    const now = performance.now()
    if (now - this.#freeMs > this.#creditMs) this.#freeMs = now
    this.#freeMs += bytes / this.#bytesPerMs
    if (this.#freeMs - now > 2) await elapse(this.#freeMs - now, 'the rate limit')
  }
}
