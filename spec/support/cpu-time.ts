/** The CPU time that this thread has used. Unlike elapsed time, it excludes waits for a core on a busy machine. */
export function threadCpuMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1000
}
