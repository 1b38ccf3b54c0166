import { createSocket } from 'node:dgram'
import { connect, createServer, type NetConnectOpts } from 'node:net'
import { describeError, systemErrorCode } from '../core/errors.ts'
import type { Endpoint } from '../core/peer.ts'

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

/** Binds and releases a port, by default on all addresses. Returns the system error code, or undefined on success. */
export function bindError(
  { host, port }: Partial<Endpoint>,
  transport: 'TCP' | 'UDP',
): Promise<string | undefined> {
  return new Promise((resolve) => {
    const fail = (error: unknown) => resolve(systemErrorCode(error) ?? describeError(error))
    if (transport === 'TCP') {
      const server = createServer().once('error', fail)
      server.listen({ host, port, exclusive: true }, () => server.close(() => resolve(undefined)))
      return
    }
    const socket = createSocket(host?.includes(':') ? 'udp6' : 'udp4').once('error', (error) => {
      socket.close()
      fail(error)
    })
    socket.bind({ address: host, port, exclusive: true }, () => socket.close(() => resolve(undefined)))
  })
}
