/** While a crowd lasts, a read begins at this interval, which is also the longest wait for one. */
export const crowdIntervalMs = 200
/** A few overlapping calls are no crowd. One pull alone can cause them, and they must not wait. */
export const maxUnshared = 4

/** The reads of one interval. */
interface Round<T> {
  /** The number of further reads that may begin in it. */
  spare: number
  running: number
  /** The calls that wait for the next round. */
  next?: { readonly result: PromiseWithResolvers<T>; callers: number }
  readonly timer: NodeJS.Timeout
}

/**
 * Lets a crowd of calls with equal arguments share a read. Each call gets the result of a read that began after it, so no fact is
 * older than the decision that needs it. Calls that follow each other never wait, and a read that hangs delays no later one.
 * @param read a function whose arguments are JSON values, and whose result no caller changes
 */
export function shareReads<Args extends readonly unknown[], T>(
  read: (...args: Args) => Promise<T>,
): (...args: Args) => Promise<T> {
  const rounds = new Map<string, Round<T>>()

  function roundOf(key: string, args: Args): Round<T> {
    return rounds.getOrInsertComputed(key, () => {
      const timer = setTimeout(() => {
        const next = rounds.get(key)?.next
        rounds.delete(key)
        next?.result.resolve(begin(key, args, next.callers))
      }, crowdIntervalMs)
      return { spare: maxUnshared, running: 0, timer }
    })
  }

  async function begin(key: string, args: Args, callers: number): Promise<T> {
    const round = roundOf(key, args)
    round.spare = callers > 1 ? 0 : round.spare - 1
    round.running++
    try {
      return await read(...args)
    } finally {
      round.running--
      // A fast read can end between the arrivals of a crowd, so a full round lasts for its interval.
      if (round.running === 0 && round.spare > 0 && rounds.get(key) === round) {
        clearTimeout(round.timer)
        rounds.delete(key)
      }
    }
  }

  return (...args) => {
    const key = JSON.stringify(args)
    const round = roundOf(key, args)
    if (round.spare > 0) return begin(key, args, 1)
    round.next ??= { result: Promise.withResolvers(), callers: 0 }
    round.next.callers++
    return round.next.result.promise
  }
}

/** Lets all calls share the run of `task` that is in progress. Unlike with `shareReads`, that run may have begun before the call. */
export function shareRunning<T>(task: () => Promise<T>): () => Promise<T> {
  let running: Promise<T> | undefined
  return () => {
    running ??= task().finally(() => {
      running = undefined
    })
    return running
  }
}
