import type { BlockList, Server, Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { type ConnectionBounds, ConnectionLimits, type ConnectionRefusal } from '../core/connection-limits.ts'
import type { Clock } from '../core/ports.ts'
import { RateBlockList } from './rate-block-list.ts'

export interface ConnectionGuardOptions {
  readonly bounds: ConnectionBounds
  readonly clock: Clock
  /** Called when a connection is closed to enforce a limit. */
  readonly onRefused: (reason: ConnectionRefusal, remote: string) => void
}

/**
 * Prevents unauthenticated clients from exhausting a server's connections. All listeners of a service share one guard.
 */
export class ConnectionGuard {
  /** Pass this to each HTTPS server to reject rate-limited hosts before a socket is allocated. */
  readonly blockList: BlockList
  readonly #limits: ConnectionLimits<Socket>
  readonly #onRefused: ConnectionGuardOptions['onRefused']
  /** Raw sockets, keyed by local and remote address so that they can be found from the TLS sockets that wrap them. */
  readonly #open = new Map<string, Socket>()

  constructor({ bounds, clock, onRefused }: ConnectionGuardOptions) {
    this.#limits = new ConnectionLimits(bounds, clock)
    this.#onRefused = onRefused
    this.blockList = new RateBlockList((host) => {
      const reason = this.#limits.refusal(host)
      if (reason !== undefined) onRefused(reason, host)
      return reason !== undefined
    })
  }

  watch(server: Server): void {
    server.on('connection', (socket: Socket) => this.#enter(socket))
    server.on('secureConnection', (socket: TLSSocket) => {
      const plain = this.#open.get(keyOf(socket))
      if (socket.authorized && plain !== undefined) this.#limits.proved(plain)
    })
  }

  /** Destroys all open connections. */
  closeAll(): void {
    for (const socket of this.#open.values()) socket.destroy()
  }

  #enter(socket: Socket): void {
    const key = keyOf(socket)
    const remote = socket.remoteAddress
    // The client has already disconnected.
    if (remote === undefined) return void socket.destroy()
    this.#open.set(key, socket)
    socket.once('close', () => {
      if (this.#open.get(key) === socket) this.#open.delete(key)
      this.#limits.left(socket)
    })
    const full = this.#limits.entered(socket, remote)
    if (full === undefined) return
    this.#onRefused(full.reason, full.end.remoteAddress ?? remote)
    full.end.destroy()
  }
}

function keyOf({ localAddress, localPort, remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress}|${remotePort}|${localAddress}|${localPort}`
}
