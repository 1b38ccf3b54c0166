import { setTimeout as delay } from 'node:timers/promises'

/**
 * Polls `check` until it returns something other than undefined, null or false, and returns that value. A thrown error
 * counts as "not yet". The interval grows to five times `intervalMs`, up to 100 ms, because polling takes CPU time from
 * the processes under test.
 * @throws Error with the last reason after `timeoutMs`
 */
export async function eventually<T>(
  check: () => T | Promise<T>,
  options: { timeoutMs?: number; intervalMs?: number; what?: string } = {},
): Promise<NonNullable<T>> {
  const { timeoutMs = 10_000, intervalMs = 20, what = 'the condition' } = options
  const startedMs = performance.now()
  const deadline = startedMs + timeoutMs
  let reason: unknown
  for (;;) {
    try {
      const value = await check()
      if (value !== undefined && value !== null && value !== false) return value as NonNullable<T>
      reason = undefined
    } catch (error) {
      reason = error
    }
    if (performance.now() >= deadline) {
      const last = reason instanceof Error ? `: ${reason.message}` : ''
      throw new Error(`timed out after ${timeoutMs} ms waiting for "${what}"${last}`, { cause: reason })
    }
    const pauseMs = Math.min((performance.now() - startedMs) / 20, 5 * intervalMs, 100)
    await delay(Math.max(intervalMs, pauseMs))
  }
}

/**
 * Repeats `round` until it returns true. Unlike with `eventually`, its assertions must hold in every round.
 * @throws the first error of a round, or Error after `timeoutMs`
 */
export async function repeatUntil(
  round: () => Promise<boolean>,
  options?: Parameters<typeof eventually>[1],
): Promise<void> {
  let last: Promise<boolean> | undefined
  await eventually(() => {
    last = round()
    return last.catch(() => true)
  }, options)
  await last
}
