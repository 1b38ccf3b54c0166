import { setTimeout as delay } from 'node:timers/promises'
import { retryDelayMs } from '../../base/core/backoff.ts'
import { describeError } from '../../base/core/errors.ts'
import type { Logger, Rng } from '../../base/core/ports.ts'

/** On a new node, the API server's service address starts to work as soon as kube-proxy runs. */
const backoff = { firstMs: 100, maxMs: 5_000, growth: 1.5 }

/**
 * Repeats an API operation with backoff until it returns a value. A repeated error is logged only once.
 * @returns undefined if `signal` aborts first
 */
export async function retry<T>(
  attempt: () => Promise<T | undefined>,
  { log, rng }: { readonly log: Logger; readonly rng: Rng },
  signal: AbortSignal,
): Promise<T | undefined> {
  let lastError: string | undefined
  for (let failures = 0; !signal.aborted; failures += 1) {
    try {
      const result = await attempt()
      if (result !== undefined) return result
    } catch (cause) {
      const error = describeError(cause)
      if (error !== lastError && !signal.aborted)
        log.warn({ error }, 'Kubernetes API request failed; retrying')
      lastError = error
    }
    await delay(retryDelayMs(failures, backoff, rng), undefined, { signal }).catch(() => {})
  }
  return undefined
}
