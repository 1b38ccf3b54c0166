import { advice } from '../base/core/advice.ts'
import type { Clock, Service } from '../base/core/ports.ts'
import { type Problem, problem } from '../base/core/problems.ts'
import { cpuCgroups, cpuLimit, throttledMs } from '../base/system/cpu-cgroups.ts'
import { Poll } from '../base/system/poll.ts'

const intervalMs = 5_000
/** Short bursts reach any limit. Throttling for this share of an interval delays pulls noticeably. */
const minThrottledShare = 0.2
/** If this process uses less than this share of the limit, other processes in the cgroup cause the throttling. */
const minUsedShare = 0.5
/** The problem stays reported for this long, so that it does not clear whenever containerd pauses to unpack a layer. */
const reportMs = 30_000
/** Contention shows only during a pull, and an operator looks for its cause afterwards. */
const contentionReportMs = 300_000

/** Reports that a cgroup's CPU limit, or other processes, slow this process. */
export interface CpuWatch extends Service {
  problem(): Problem | undefined
  /** Takes a sample immediately. */
  look(): Promise<void>
}

export interface CpuWatchOptions {
  readonly clock: Clock
  /** When a lack of CPU time has last slowed a long pull, if it ever has. */
  readonly starvedAtMs?: () => number | undefined
  /** The process's directory in /proc. */
  readonly procDir?: string
  /** The CPU time that the process has used. */
  readonly usedMs?: () => number
}

function processCpuMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}

export function createCpuWatch(options: CpuWatchOptions): CpuWatch {
  const { clock, procDir, starvedAtMs, usedMs = processCpuMs } = options
  let cgroups: readonly string[] = []
  let last: { readonly atMs: number; readonly usedMs: number; readonly throttled: number[] } | undefined
  let found: { readonly atMs: number; readonly problem: Problem } | undefined

  const poll = new Poll(intervalMs, async () => {
    const throttled = await Promise.all(cgroups.map(throttledMs))
    const [before, now] = [last, { atMs: clock.monotonicMs(), usedMs: usedMs(), throttled }]
    last = now
    if (before === undefined) return
    const elapsedMs = now.atMs - before.atMs
    for (const [index, cgroup] of cgroups.entries()) {
      if ((throttled[index] ?? 0) - (before.throttled[index] ?? 0) <= minThrottledShare * elapsedMs) continue
      const cpus = await cpuLimit(cgroup)
      if (cpus === undefined || now.usedMs - before.usedMs < minUsedShare * cpus * elapsedMs) continue
      found = { atMs: now.atMs, problem: problem('CPU_THROTTLED', messageOf(cpus)) }
      return
    }
  })

  return {
    problem() {
      const agoMs = (atMs = Number.NEGATIVE_INFINITY) => clock.monotonicMs() - atMs
      if (agoMs(found?.atMs) < reportMs) return found?.problem
      // A throttled thread waits for a CPU too, but a higher request would not help it.
      const isContended = agoMs(starvedAtMs?.()) < Math.min(contentionReportMs, agoMs(found?.atMs) - reportMs)
      return isContended ? problem('CPU_CONTENDED', contentionMessage()) : undefined
    },
    look: () => poll.now(),
    async start() {
      cgroups = await cpuCgroups(procDir)
      await poll.now()
      if (cgroups.length > 0) poll.start()
    },
    stop: () => poll.stop(),
  }
}

function messageOf(cpus: number): string {
  const setting = advice.either({ pod: advice.key('resources.limits.cpu'), host: "the service's CPUQuota" })
  return `Starling is throttled at its CPU limit of ${Math.round(cpus * 1000)}m, which slows pulls through it: raise or remove ${setting}`
}

function contentionMessage(): string {
  const setting = advice.either({
    pod: advice.key('resources.requests.cpu'),
    host: "the service's CPUWeight",
  })
  return `other processes left Starling so little CPU time that it slowed a recent pull: raise ${setting}`
}
