import { connect, type NetConnectOpts } from 'node:net'

/** Opens a connection and closes it. Returns the error, whose code is ETIMEDOUT after the timeout, or undefined on success. */
export function connectError(target: NetConnectOpts, timeoutMs: number): Promise<Error | undefined> {
  return new Promise((resolve) => {
    const end = (error?: Error) => {
      clearTimeout(timer)
      socket.destroy()
      resolve(error)
    }
    const socket = connect(target).once('connect', end).on('error', end)
    const timer = setTimeout(
      () => end(Object.assign(new Error('timed out'), { code: 'ETIMEDOUT' })),
      timeoutMs,
    )
  })
}
