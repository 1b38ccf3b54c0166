import type { Rng } from './ports.ts'

export interface Backoff {
  readonly firstMs: number
  readonly maxMs: number
  /** Backoff multiplier. Defaults to 2. */
  readonly growth?: number
}

/** Keeps `growth ** exponent` finite after any number of failures. */
const maxExponent = 30

/** Returns an exponential backoff delay: `firstMs` if no delay came before it, and at most `maxMs`. */
export function backoffMs(earlierDelays: number, { firstMs, maxMs, growth = 2 }: Backoff): number {
  return Math.min(maxMs, firstMs * growth ** Math.min(Math.max(0, earlierDelays), maxExponent))
}

/** Returns `backoffMs` with ±50% jitter, so that clients do not retry in lockstep. */
export function retryDelayMs(earlierDelays: number, backoff: Backoff, rng: Rng): number {
  return backoffMs(earlierDelays, backoff) * (0.5 + rng.next())
}
