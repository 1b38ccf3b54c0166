import { basename } from 'node:path'
import { setTimeout } from 'node:timers'
import { setTimeout as delay } from 'node:timers/promises'
import { getCallSites } from 'node:util'

/** A check that is running at the timeout gets at least this long to finish, because it may be a complete pull. */
const minOverrunMs = 60_000

export class WaitTimeoutError extends Error {
  constructor(timeoutMs: number, what: string, cause?: unknown) {
    const last = cause instanceof Error ? `: ${cause.message}` : ''
    super(`timed out after ${timeoutMs} ms waiting for "${what}"${last}`, { cause })
  }
}

interface WaitOptions {
  readonly timeoutMs?: number
  readonly intervalMs?: number
  /** The condition. Default: the source text of the check, and the place of the call. */
  readonly what?: string
  /** How long after the timeout a running check counts as hung. */
  readonly overrunMs?: number
  /** A growing time that does not count toward the timeout, such as a process's `starvedMs`. */
  readonly excludedMs?: () => number
}

function describeCheck(check: () => unknown): string {
  const caller = getCallSites(4).find(({ scriptName }) => scriptName !== import.meta.url)
  const source = String(check).replace(/\s+/g, ' ').slice(0, 300)
  return `${source} at ${basename(caller?.scriptName ?? '')}:${caller?.lineNumber}`
}

/**
 * Polls `check` until it returns something other than undefined, null or false, and returns that value. A thrown error
 * counts as "not yet". The interval grows to five times `intervalMs`, up to 100 ms, because polling takes CPU time from
 * the processes under test.
 * @throws WaitTimeoutError with the last reason after `timeoutMs`, also if the check never returns
 */
export async function eventually<T>(
  check: () => T | Promise<T>,
  options: WaitOptions = {},
): Promise<NonNullable<T>> {
  const { timeoutMs = 10_000, intervalMs = 20, what = describeCheck(check) } = options
  const { overrunMs = Math.max(timeoutMs, minOverrunMs), excludedMs = () => 0 } = options
  const hung = Promise.withResolvers<never>()
  using hangTimer = setTimeout(
    () => hung.reject(new Error('the check did not return')),
    timeoutMs + overrunMs,
  ).unref()
  const startedMs = performance.now()
  const deadline = startedMs + timeoutMs - excludedMs()
  let reason: unknown
  for (;;) {
    try {
      const value = await Promise.race([Promise.try(check), hung.promise])
      if (value !== undefined && value !== null && value !== false) return value as NonNullable<T>
      reason = undefined
    } catch (error) {
      reason = error
    }
    if (performance.now() - excludedMs() >= deadline) throw new WaitTimeoutError(timeoutMs, what, reason)
    // Only the excluded time lets a wait continue beyond its timeout.
    if (performance.now() >= startedMs + timeoutMs) hangTimer.refresh()
    const pauseMs = Math.min((performance.now() - startedMs) / 20, 5 * intervalMs, 100)
    await delay(Math.max(intervalMs, pauseMs))
  }
}

/**
 * Repeats `round` until it returns true. Unlike with `eventually`, its assertions must hold in every round.
 * @throws the first error of a round, or WaitTimeoutError after `timeoutMs`
 */
export async function repeatUntil(round: () => Promise<boolean>, options?: WaitOptions): Promise<void> {
  let last: Promise<boolean> | undefined
  await eventually(
    () => {
      last = round()
      return last.catch(() => true)
    },
    { what: describeCheck(round), ...options },
  )
  await last
}
