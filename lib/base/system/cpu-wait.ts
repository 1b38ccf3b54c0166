import { readdirSync, readFileSync, statSync } from 'node:fs'
import type { CpuTimes } from '../core/content-store.ts'
import { systemErrorCode } from '../core/errors.ts'

let isAvailable = true
let totalMs = 0

/** Reads the statistics of the thread that has this directory in /proc. @throws Error if they are unavailable */
export function threadCpuTimes(dir: string): CpuTimes {
  const [ranNs, queuedNs] = readFileSync(`${dir}/schedstat`, 'latin1').split(' ')
  return { ranMs: Number(ranNs) / 1e6, queuedMs: Number(queuedNs) / 1e6 }
}

/**
 * The total time for which the calling thread was ready to run, but had no CPU. It stays 0 on a system without these
 * statistics. See sched-stats.rst in Linux's documentation.
 */
export function cpuWaitMs(): number {
  if (!isAvailable) return totalMs
  try {
    // The file lives in the kernel, and names the thread that opens it.
    totalMs = threadCpuTimes('/proc/thread-self').queuedMs || 0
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
      const { ranMs, queuedMs } = threadCpuTimes(`/proc/${pid}/task/${thread}`)
      times.ranMs += ranMs
      times.queuedMs += queuedMs
    }
    return times
  } catch {
    return undefined
  }
}
