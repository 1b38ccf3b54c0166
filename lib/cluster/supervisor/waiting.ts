/**
 * Resolves when `wake` is called, after `timeoutMs`, or when `signal` aborts, whichever comes first.
 * @param subscribe registers `wake` and returns a function that unsubscribes
 */
export function waitForChange(
  subscribe: (wake: () => void) => () => void,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<void> {
  if (signal.aborted) return Promise.resolve()
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer)
      unsubscribe()
      signal.removeEventListener('abort', end)
      resolve()
    }
    const timer = setTimeout(end, timeoutMs)
    const unsubscribe = subscribe(end)
    signal.addEventListener('abort', end, { once: true })
  })
}

/** Sleeps for `durationMs` or until `signal` aborts. Never rejects. */
export function pause(durationMs: number, signal: AbortSignal): Promise<void> {
  return waitForChange(() => () => undefined, durationMs, signal)
}
