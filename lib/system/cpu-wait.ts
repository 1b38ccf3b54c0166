import { readdirSync, readFileSync, statSync } from 'node:fs'
import type { CpuTimes } from '../core/content-store.ts'
import { systemErrorCode } from '../core/errors.ts'

let isAvailable = true
let totalMs = 0

/**
 * The total time for which the calling thread was ready to run, but had no CPU. It stays 0 on a system without these
 * statistics. See sched-stats.rst in Linux's documentation.
 */
export function cpuWaitMs(): number {
  if (!isAvailable) return totalMs
  try {
    // The file lives in the kernel, and names the thread that opens it.
    totalMs = Number(readFileSync('/proc/thread-self/schedstat', 'latin1').split(' ')[1]) / 1e6 || 0
  } catch (error) {
    // A lack of file descriptors or memory passes.
    isAvailable = /^(?:EMFILE|ENFILE|ENOMEM)$/.test(systemErrorCode(error) ?? '')
  }
  return totalMs
}

/** A process ID, and the inode of the PID namespace in which it is valid. */
export interface ProcessId {
  readonly pid: number
  readonly pidns: number
}

/** The same statistics for all live threads of a process, by default this one. Undefined if they are not visible, or if a thread has just exited. */
export function processCpuTimes(id?: ProcessId): CpuTimes | undefined {
  try {
    if (id !== undefined && id.pidns !== statSync('/proc/self/ns/pid').ino) return undefined
    const pid = id?.pid ?? 'self'
    const times = { ranMs: 0, queuedMs: 0 }
    for (const thread of readdirSync(`/proc/${pid}/task`)) {
      const [ranNs, queuedNs] = readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'latin1').split(' ')
      times.ranMs += Number(ranNs) / 1e6
      times.queuedMs += Number(queuedNs) / 1e6
    }
    return times
  } catch {
    return undefined
  }
}
