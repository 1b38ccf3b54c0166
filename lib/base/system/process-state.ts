import { readFileSync } from 'node:fs'
import { ignoreErrors } from '../core/errors.ts'

/** `PF_EXITING` among a task's flags, and SIGKILL among its pending signals. */
const [exitingFlag, killBit] = [0x4, 1 << 8]

export interface ProcessState {
  /** In clock ticks since boot. Tells processes with the same ID apart. */
  readonly startTicks: string
  /**
   * - `ending`: it has been killed or is exiting, but may still hold its ports or complete a write.
   * - `ended`: a zombie. It keeps its ID, and accepts signals, until its parent waits for it.
   */
  readonly phase: 'running' | 'ending' | 'ended'
}

/** Undefined if this process cannot see one with that ID. */
export function processState(pid: number): ProcessState | undefined {
  return ignoreErrors(() => parseProcessState(readFileSync(`/proc/${pid}/stat`, 'latin1')))
}

/** @param stat in the format of proc_pid_stat(5) */
export function parseProcessState(stat: string): ProcessState {
  // The second field is a name in parentheses, which may contain any character.
  const rest = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  const field = (number: number) => rest[number - 3] ?? ''
  const [state, flags, threads, startTicks, signals] = [field(3), field(9), field(20), field(22), field(31)]
  // The main thread becomes a zombie before the other threads have closed the files.
  if (/[ZX]/.test(state) && Number(threads) <= 1) return { startTicks, phase: 'ended' }
  const isEnding = (Number(flags) & exitingFlag) !== 0 || (Number(signals) & killBit) !== 0
  return { startTicks, phase: isEnding ? 'ending' : 'running' }
}
