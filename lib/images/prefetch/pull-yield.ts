import { setTimeout as delay } from 'node:timers/promises'
import { backoffMs } from '../../base/core/backoff.ts'

const pollMs = 100
/** Frequent pulls would otherwise keep a node busy with work that never finishes. */
const afterAbort = { firstMs: 500, maxMs: 120_000 }

/** Stops a prefetch's work while containerd is pulling, whether that is another image or the same one. */
export class PullYield {
  #pulling = new AbortController()

  get isPaused(): boolean {
    return this.#pulling.signal.aborted
  }

  set(isPulling: boolean): void {
    if (isPulling) this.#pulling.abort()
    else if (this.isPaused) this.#pulling = new AbortController()
  }

  /** Resolves when no pull is running. */
  async turn(signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    while (this.isPaused) await delay(pollMs, undefined, { signal })
  }

  /** Runs work that cannot pause. A pull aborts it, and it is repeated afterwards. */
  async run(work: (signal: AbortSignal) => Promise<void>, signal: AbortSignal): Promise<void> {
    for (let aborts = 0; ; aborts++) {
      await this.turn(signal)
      const pulling = this.#pulling.signal
      try {
        return await work(AbortSignal.any([signal, pulling]))
      } catch (error) {
        if (!pulling.aborted) throw error
      }
      await delay(backoffMs(aborts, afterAbort), undefined, { signal })
    }
  }
}
