import { readFileSync } from 'node:fs'

/** The CPU time that this thread has used. Unlike elapsed time, it excludes waits for a core on a busy machine. */
export function threadCpuMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1000
}

/**
 * How long the main thread of a process has been ready to run, but has waited for a core. 0 if the process has ended, or if the
 * kernel does not record that time.
 */
export function starvedMs(pid: number | undefined): number {
  try {
    const [, waitedNs] = readFileSync(`/proc/${pid}/schedstat`, 'utf8').split(' ')
    return Number(waitedNs) / 1e6
  } catch {
    return 0
  }
}
