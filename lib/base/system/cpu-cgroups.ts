// Reads the CPU bandwidth control of this process's cgroups. See cgroup-v2.rst and sched-bwc.rst in Linux's documentation.

import { readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { ignoreErrors } from '../core/errors.ts'

/** These files live in the kernel, so a read cannot hang. Through the thread pool, it would wake the main thread five times. */
async function read(file: string): Promise<string> {
  return ignoreErrors(() => readFileSync(file, 'utf8')) ?? ''
}

/**
 * Returns the directories of this process's CPU cgroup and of its visible ancestors, whose limits apply too. Empty if
 * the controller is not mounted.
 * @param procDir the process's directory in /proc
 */
export async function cpuCgroups(procDir = '/proc/self'): Promise<string[]> {
  const [cgroups, mounts] = await Promise.all([
    read(join(procDir, 'cgroup')),
    read(join(procDir, 'mountinfo')),
  ])
  // On a hybrid system, the controller belongs to version 1.
  const v1 = /^\d+:(?:[^:]*,)?cpu(?:,[^:]*)?:(.*)$/m.exec(cgroups)?.[1]
  const path = v1 ?? /^0::(.*)$/m.exec(cgroups)?.[1]
  if (path === undefined) return []
  const type = v1 === undefined ? / - cgroup2 / : / - cgroup \S+ (?:\S*,)?cpu(?:,|$)/
  for (const mount of mounts.split('\n').filter((line) => type.test(line))) {
    // A container without its own cgroup namespace has only its subtree mounted.
    const [, , , root = '/', mountPoint = ''] = mount.split(' ')
    const names = relative(root, path).split('/').filter(Boolean)
    if (names[0] === '..') continue
    return [mountPoint, ...names.map((_, index) => join(mountPoint, ...names.slice(0, index + 1)))].reverse()
  }
  return []
}

/** The total time for which a cgroup was throttled, summed over all CPUs. 0 if it has never had a limit. */
export async function throttledMs(cgroup: string): Promise<number> {
  const [, unit, amount = 0] =
    /^throttled_(usec|time) (\d+)$/m.exec(await read(join(cgroup, 'cpu.stat'))) ?? []
  return Number(amount) / (unit === 'usec' ? 1e3 : 1e6)
}

/** A cgroup's own limit in CPUs, or undefined if it has none. */
export async function cpuLimit(cgroup: string): Promise<number | undefined> {
  const files = ['cpu.max', 'cpu.cfs_quota_us', 'cpu.cfs_period_us']
  const texts = await Promise.all(files.map((file) => read(join(cgroup, file))))
  const [quota = 0, period = 0] = texts.join(' ').trim().split(/\s+/).map(Number)
  return quota > 0 && period > 0 ? quota / period : undefined
}
