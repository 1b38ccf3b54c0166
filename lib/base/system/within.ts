import { addAbortListener } from 'node:events'

/** Thrown by `within` when its time limit passes. */
export class TimeoutError extends Error {}

/**
 * Awaits `work` with a timeout. Pending I/O is processed first, so a busy event loop does not cause a false timeout.
 * @throws TimeoutError
 */
export async function within<T>(timeoutMs: number, work: Promise<T>): Promise<T> {
  const { promise: late, reject } = Promise.withResolvers<never>()
  const expire = () => reject(new TimeoutError(`no result within ${timeoutMs / 1000} s`))
  const timer = setTimeout(() => setImmediate(expire), timeoutMs)
  try {
    return await Promise.race([work, late])
  } finally {
    clearTimeout(timer)
  }
}

/** Like `within`, for optional work: resolves to undefined if `work` fails or is late. */
export function upTo<T>(timeoutMs: number, work: Promise<T>): Promise<T | undefined> {
  return within(Math.max(0, timeoutMs), work).catch(() => undefined)
}

/** Settles as `work` does, or resolves to undefined when the signal is aborted. */
export async function untilAborted<T>(work: Promise<T>, signal: AbortSignal): Promise<T | undefined> {
  const { promise: aborted, resolve } = Promise.withResolvers<undefined>()
  using _ = addAbortListener(signal, () => resolve(undefined))
  return await Promise.race([work, aborted])
}
