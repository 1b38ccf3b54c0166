interface Task {
  readonly ticks: number
  readonly action: () => void
  ticksLeft: number
}

/** The running timers, by their intervals. */
const tickers = new Map<number, { readonly tasks: Set<Task>; readonly timer: NodeJS.Timeout }>()

/**
 * Runs `action` periodically, without keeping the process alive. Wake-ups are most of a quiet node's CPU use, so equal
 * intervals share one timer per thread, as do all intervals of complete seconds. The first run may be up to one tick early.
 * @returns a function that stops it
 */
export function every(intervalMs: number, action: () => void): () => void {
  const tickMs = intervalMs % 1000 === 0 ? 1000 : intervalMs
  const ticks = intervalMs / tickMs
  const task = { ticks, action, ticksLeft: ticks }
  const tasks = tickers.get(tickMs)?.tasks ?? new Set<Task>()
  const timer = tickers.get(tickMs)?.timer ?? setInterval(() => tick(tasks), tickMs).unref()
  tickers.set(tickMs, { tasks: tasks.add(task), timer })
  return () => {
    if (!tasks.delete(task) || tasks.size > 0) return
    clearInterval(timer)
    tickers.delete(tickMs)
  }
}

function tick(tasks: ReadonlySet<Task>): void {
  for (const task of [...tasks]) {
    if (!tasks.has(task) || --task.ticksLeft > 0) continue
    task.ticksLeft = task.ticks
    task.action()
  }
}
