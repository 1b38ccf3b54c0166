import { readdirSync, readFileSync, writeFileSync } from 'node:fs'

/** Linux reports CPU time to user space in hundredths of a second on every architecture (`USER_HZ`). */
export const ticksPerSecond = 100

/** The fields of /proc/PID/stat (proc(5)), starting at the third. The second is a name that may contain spaces. */
function statFields(pid: number | 'self'): string[] {
  const text = readFileSync(`/proc/${pid}/stat`, 'utf8')
  return text.slice(text.lastIndexOf(')') + 2).split(' ')
}

/** The user and system CPU time of all threads of a process, in seconds. The resolution is 10 ms. */
export function cpuSeconds(pid: number): number {
  const fields = statFields(pid)
  return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond
}

/** The CPU time of a process's running threads. Unlike `cpuSeconds`, it is precise enough for an idle process. */
export function threadCpuMs(pid: number): number {
  const nanoseconds = (task: string) =>
    Number.parseInt(readFileSync(`/proc/${pid}/task/${task}/schedstat`, 'utf8'), 10)
  return readdirSync(`/proc/${pid}/task`).reduce((sum, task) => sum + nanoseconds(task), 0) / 1e6
}

/** The CPU time of a process's exited children, in seconds. */
export function endedChildrenCpuSeconds(pid: number | 'self' = 'self'): number {
  const fields = statFields(pid)
  return (Number(fields[13]) + Number(fields[14])) / ticksPerSecond
}

/** Resident memory in bytes: current (`VmRSS`), its anonymous part (`RssAnon`), or the peak since `resetPeak` (`VmHWM`). */
export function residentBytes(pid: number, which: 'VmRSS' | 'RssAnon' | 'VmHWM'): number {
  const line = new RegExp(`^${which}:\\s+(\\d+) kB$`, 'm').exec(readFileSync(`/proc/${pid}/status`, 'utf8'))
  return Number(line?.[1] ?? Number.NaN) * 1024
}

export function resetPeak(pid: number): void {
  writeFileSync(`/proc/${pid}/clear_refs`, '5')
}
