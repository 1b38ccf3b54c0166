const tickMs = 1000

const tasks = new Set<{ readonly ticks: number; readonly action: () => void; ticksLeft: number }>()
let timer: NodeJS.Timeout | undefined

/**
 * Runs `action` periodically, without keeping the process alive. Wake-ups are most of an idle node's CPU use, so all
 * intervals of complete seconds share one timer per thread, and their first run may be up to a second early.
 * @returns a function that stops it
 */
export function every(intervalMs: number, action: () => void): () => void {
  if (intervalMs % tickMs !== 0) {
    const own = setInterval(action, intervalMs).unref()
    return () => clearInterval(own)
  }
  const ticks = intervalMs / tickMs
  const task = { ticks, action, ticksLeft: ticks }
  tasks.add(task)
  timer ??= setInterval(tick, tickMs).unref()
  return () => {
    if (!tasks.delete(task) || tasks.size > 0) return
    clearInterval(timer)
    timer = undefined
  }
}

function tick(): void {
  for (const task of [...tasks]) {
    if (!tasks.has(task) || --task.ticksLeft > 0) continue
    task.ticksLeft = task.ticks
    task.action()
  }
}
