import { cpus } from 'node:os'

/** How many files run concurrently. Above `min`, another file starts only while CPU time is left unused. */
export interface Concurrency {
  readonly min: number
  readonly max: number
}

/** Calls `onIdle` after each interval in which CPU time was left unused, until it is disposed. */
export type IdleWatch = (onIdle: () => void) => Disposable

/** Long enough that the short pauses of a busy file do not count. */
const intervalMs = 2000
/** The average number of idle cores that leaves room for another file. */
const minIdleCores = 0.45

/** Includes the time of background files, which give way to any other. */
const idleMs = () => cpus().reduce((sum, { times }) => sum + times.idle + times.nice, 0)

export const watchIdleCores: IdleWatch = (onIdle) => {
  let beforeMs = idleMs()
  return setInterval(() => {
    const nowMs = idleMs()
    if (nowMs - beforeMs >= minIdleCores * intervalMs) onIdle()
    beforeMs = nowMs
  }, intervalMs)
}

/**
 * Runs the files in order. Many of them mostly wait for timeouts, so a fixed concurrency would either leave the cores
 * idle or overload them while the files are busy.
 * @returns the results in order of completion
 */
export async function runConcurrently<File, T>(
  files: readonly File[],
  { min, max }: Concurrency,
  run: (file: File) => Promise<T>,
  watchIdle: IdleWatch = watchIdleCores,
): Promise<T[]> {
  const waiting = [...files]
  const results: T[] = []
  const done = Promise.withResolvers<T[]>()
  let running = 0
  const startNext = () => {
    const file = waiting.shift()
    if (file === undefined) return
    running += 1
    run(file).then((result) => {
      results.push(result)
      running -= 1
      fill()
    }, done.reject)
  }
  const fill = () => {
    while (running < min && waiting.length > 0) startNext()
    if (running === 0) done.resolve(results)
  }
  using _ = watchIdle(() => {
    if (running < max) startNext()
  })
  fill()
  return await done.promise
}
