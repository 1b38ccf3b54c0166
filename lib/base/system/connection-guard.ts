import type { IncomingMessage, ServerResponse } from 'node:http'
import type { BlockList, Server, Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { type ConnectionBounds, ConnectionLimits, type ConnectionRefusal } from '../core/connection-limits.ts'
import { ConnectionSlots } from '../core/connection-slots.ts'
import type { Clock } from '../core/ports.ts'
import { closeGracefully } from './close-gracefully.ts'
import { RateBlockList } from './rate-block-list.ts'

export interface ConnectionGuardOptions {
  readonly bounds: ConnectionBounds
  readonly clock: Clock
  /** Called when a connection is closed to enforce a limit. */
  readonly onRefused: (reason: ConnectionRefusal, remote: string) => void
}

/**
 * Prevents unauthenticated and idle clients from exhausting a server's connections. All listeners of a service share one guard.
 */
export class ConnectionGuard {
  /** Pass this to each HTTPS server to reject rate-limited hosts before a socket is allocated. */
  readonly blockList: BlockList
  readonly #limits: ConnectionLimits<Socket>
  readonly #members: ConnectionSlots<Socket>
  readonly #onRefused: ConnectionGuardOptions['onRefused']
  /** Raw sockets, keyed by local and remote address so that they can be found from the TLS sockets that wrap them. */
  readonly #open = new Map<string, Socket>()

  constructor({ bounds, clock, onRefused }: ConnectionGuardOptions) {
    this.#limits = new ConnectionLimits(bounds, clock)
    this.#members = new ConnectionSlots(bounds.maxConnections, clock)
    this.#onRefused = onRefused
    this.blockList = new RateBlockList((host) => {
      const reason = this.#members.isFull ? 'connections' : this.#limits.refusal(host)
      if (reason !== undefined) onRefused(reason, host)
      return reason !== undefined
    })
  }

  watch(server: Server): void {
    server.on('connection', (socket: Socket) => this.#enter(socket))
    server.on('secureConnection', (socket: TLSSocket) => {
      const plain = this.#open.get(keyOf(socket))
      if (!socket.authorized || plain === undefined) return
      this.#limits.proved(plain)
      admit(socket, this.#members)
    })
    countRequests(server, this.#members)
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

/** Limits the connections of an HTTP server without TLS. */
export function limitConnections(
  server: Server,
  slots: ConnectionSlots<Socket>,
  onRefused?: (socket: Socket) => void,
): void {
  server.on('connection', (socket: Socket) => {
    if (!slots.isFull) return admit(socket, slots)
    onRefused?.(socket)
    socket.destroy()
  })
  countRequests(server, slots)
}

function admit(socket: Socket, slots: ConnectionSlots<Socket>): void {
  socket.once('close', () => slots.left(socket))
  // The client may still be receiving its last response from the kernel's buffer, or have its next request in transit. After FIN it
  // repeats that request on a new connection.
  for (const idle of slots.entered(socket)) closeGracefully(idle)
}

function countRequests(server: Server, slots: ConnectionSlots<Socket>): void {
  server.prependListener('request', ({ socket }: IncomingMessage, response: ServerResponse) => {
    slots.count(socket, 1)
    response.once('close', () => slots.count(socket, -1))
  })
}

function keyOf({ localAddress, localPort, remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress}|${remotePort}|${localAddress}|${localPort}`
}
