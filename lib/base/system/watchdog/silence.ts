/** Scheduler statistics of a thread (proc(5)). Times are cumulative since the thread started. */
export interface ThreadTimes {
  /** Thread state: `R` runnable, `S` sleeping, `D` waiting for disk, `T` stopped, `t` stopped by a debugger. */
  readonly state: string
  readonly ranMs: number
  /** Time spent runnable but waiting for a CPU. */
  readonly queuedMs: number
}

/** Threads of a process by their ids. */
export type Threads = ReadonlyMap<number, ThreadTimes>

/**
 * Returns how much of the last `tickMs` counts toward a thread's hang timeout: time spent running, or sleeping while no
 * other thread was CPU-starved. Time spent stopped or waiting for disk does not count.
 */
export function hangTimeMs(id: number, before: Threads, after: Threads, tickMs: number): number {
  const now = after.get(id)
  if (now === undefined) return 0
  const within = (ms: number): number => Math.max(0, Math.min(tickMs, ms))
  if (now.state === 'R') return within(cpuTimeMs(id, before, after))
  if (now.state !== 'S') return 0
  const starved = [...after].map(([other, times]) => starvedMs(before.get(other) ?? times, times, tickMs))
  return within(tickMs - Math.max(...starved))
}

/** Returns the CPU time that a thread has used between two readings, or 0 if either lacks the thread. */
export function cpuTimeMs(id: number, before: Threads, after: Threads): number {
  const [first, last] = [before.get(id), after.get(id)]
  return first && last ? last.ranMs - first.ranMs : 0
}

/** Estimates the time spent waiting for a CPU. The kernel updates its counter only when the thread runs again. */
function starvedMs(before: ThreadTimes, now: ThreadTimes, tickMs: number): number {
  const isWaiting = now.state === 'R' && now.ranMs === before.ranMs
  return isWaiting ? tickMs : now.queuedMs - before.queuedMs
}
