const signals = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

/** Runs `work` with a signal that Ctrl-C, a closed terminal or SIGTERM aborts, so that it can clean up. A second Ctrl-C ends the process. */
export async function interruptible<T>(
  reasonOf: (name: NodeJS.Signals) => Error | undefined,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const controller = new AbortController()
  const interrupt = (name: NodeJS.Signals) => controller.abort(reasonOf(name))
  for (const name of signals) process.once(name, interrupt)
  try {
    return await work(controller.signal)
  } finally {
    for (const name of signals) process.off(name, interrupt)
  }
}
