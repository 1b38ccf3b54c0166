// The mounts of this process, from proc_pid_mountinfo(5).

import { readFile, realpath } from 'node:fs/promises'
import { every } from './ticker.ts'

const checkIntervalMs = 5_000

export interface Mount {
  /** The source directory within its file system. It changes if that directory is renamed or deleted. */
  readonly root: string
  readonly point: string
  /** The writable directory of an overlay, as its creator has named it. */
  readonly upperDir?: string
}

const unescaped = (field = '') =>
  field.replaceAll(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(Number.parseInt(octal, 8)))

/** Empty if they cannot be read. */
export async function readMounts(file = '/proc/self/mountinfo'): Promise<Mount[]> {
  const lines = (await readFile(file, 'utf8').catch(() => '')).split('\n').filter(Boolean)
  return lines.map((line) => {
    const [, , , root, point] = line.split(' ')
    const upperDir = /[ ,]upperdir=([^ ,]+)/.exec(line)?.[1]
    return {
      root: unescaped(root),
      point: unescaped(point),
      ...(upperDir && { upperDir: unescaped(upperDir) }),
    }
  })
}

/**
 * Calls `onLost` once if the mount that holds one of these paths is detached, or its source is deleted or renamed. That happens when the
 * host replaces a directory that a container has mounted, and only a new container gets the new directory.
 * @returns a function that ends the watch
 */
export async function watchMounts(
  paths: readonly string[],
  onLost: (point: string) => void,
  { file, intervalMs = checkIntervalMs }: { readonly file?: string; readonly intervalMs?: number } = {},
): Promise<() => void> {
  const mounts = (await readMounts(file)).toSorted((a, b) => a.point.length - b.point.length)
  const resolved = await Promise.all(paths.map((path) => realpath(path).catch(() => path)))
  const watched = resolved.flatMap(
    (path) => mounts.findLast(({ point }) => `${path}/`.startsWith(`${point}/`)) ?? [],
  )
  let isWatching = true
  const check = async () => {
    const current = await readMounts(file)
    const lost = watched.find(
      ({ root, point }) => !current.some((one) => one.root === root && one.point === point),
    )
    if (!isWatching || lost === undefined || current.length === 0) return
    stop()
    onLost(lost.point)
  }
  const stopTimer = every(intervalMs, () => void check())
  const stop = () => {
    isWatching = false
    stopTimer()
  }
  return stop
}
