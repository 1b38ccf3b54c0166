/**
 * Calls `run` with a signal that aborts after `timeoutMs` or when any of `signals` aborts. Timers and listeners are
 * released on return. `AbortSignal.timeout` and `AbortSignal.any` keep them longer, which costs tens of megabytes at
 * hundreds of unauthenticated connections per second.
 */
export async function withDeadline<T>(
  timeoutMs: number,
  signals: readonly (AbortSignal | undefined)[],
  run: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const controller = new AbortController()
  const timer = setTimeout(() => {
    controller.abort(new Error(`timed out after ${timeoutMs} ms`))
  }, timeoutMs)
  const onAbort = (event: Event) => {
    controller.abort((event.target as AbortSignal).reason)
  }
  for (const signal of signals) {
    if (signal?.aborted === true) controller.abort(signal.reason)
    signal?.addEventListener('abort', onAbort)
  }
  try {
    return await run(controller.signal)
  } finally {
    clearTimeout(timer)
    for (const signal of signals) signal?.removeEventListener('abort', onAbort)
  }
}
