import { once } from 'node:events'
import { createServer, type IncomingMessage, type Server } from 'node:http'
import { type AddressInfo, connect, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { Bucket } from './bucket.ts'

export interface ConnectProxyOptions {
  /** IP address to listen on. */
  readonly address: string
  /** Maps each allowed `host:port` to its real `address:port`. */
  readonly routes: Readonly<Record<string, string>>
  /** Further routes, which are neither recorded nor affected by any limit or fault. */
  readonly sideRoutes?: Readonly<Record<string, string>> | undefined
  /** The combined download rate of all connections. Default: unlimited. */
  readonly bytesPerSecond?: number
}

/** A forward proxy for `HTTPS_PROXY` (RFC 9110 §9.3.6, CONNECT), which routes names that DNS cannot resolve. */
export interface ConnectProxy extends AsyncDisposable {
  /** `http://address:port` */
  readonly url: string
  /** Every requested `host:port`, in order. */
  readonly asked: readonly string[]
  /** Bytes downloaded by the user in a client's proxy URL, `http://user@…`. */
  bytesOf(user: string): number
  /** Changes `bytesPerSecond`. */
  setRate(bytesPerSecond: number): void
  /** Pauses all downloads until `release`. */
  hold(): void
  release(): void
  /** Closes this user's connections and refuses new ones. */
  refuse(user: string): void
  admit(user: string): void
  /** Closes this user's connections and routes new ones to this `address:port`, until `admit`. */
  redirect(user: string, host: string): void
  /** Routes a `host:port` to this `address:port` for every user, despite `redirect`. */
  pin(target: string, host: string): void
}

/** Timers fire late on a busy machine. Without this credit, the link would be slower than its stated rate. */
const creditMs = 100

function userOf(request: IncomingMessage): string {
  const [, text = ''] = (request.headers['proxy-authorization'] ?? '').split(' ')
  return Buffer.from(text, 'base64').toString().split(':')[0] ?? ''
}

function tunnel(client: Duplex, target: string): void {
  const [host = '', port] = target.split(':')
  const inner = connect({ host, port: Number(port), noDelay: true }, () => {
    client.write('HTTP/1.1 200 Connection established\r\n\r\n')
    client.pipe(inner).pipe(client)
  })
  inner.on('error', () => client.destroy())
  client.once('close', () => inner.destroy())
}

export async function startConnectProxy(options: ConnectProxyOptions): Promise<ConnectProxy> {
  const { address, routes } = options
  const asked: string[] = []
  const bytes = new Map<string, number>()
  const refused = new Set<string>()
  const redirected = new Map<string, string>()
  const pinned = new Map<string, string>()
  const byUser = new Map<string, Set<Socket>>()
  const bucket = new Bucket(options.bytesPerSecond ?? Number.POSITIVE_INFINITY, creditMs)
  const sockets = new Set<Socket>()
  const server: Server = createServer((_request, response) => response.writeHead(405).end())
  server.on('connection', (socket) => {
    sockets.add(socket)
    socket.once('close', () => sockets.delete(socket))
  })
  server.on('connect', (request, client) => {
    // The HTTP server has removed its own listener, and a client can reset the connection even after a refusal.
    client.on('error', () => {})
    const target = request.url ?? ''
    const side = options.sideRoutes?.[target]
    if (side !== undefined) return tunnel(client, side)
    const user = userOf(request)
    if (refused.has(user)) return void client.end('HTTP/1.1 403 Forbidden\r\n\r\n')
    asked.push(target)
    const [host, port] = (pinned.get(target) ?? redirected.get(user) ?? routes[target] ?? '').split(':')
    if (host === undefined || port === undefined) return void client.end('HTTP/1.1 403 Forbidden\r\n\r\n')
    const inner = connect(Number(port), host)
    client.once('close', () => inner.destroy())
    const fail = () => client.end('HTTP/1.1 502 Bad Gateway\r\n\r\n')
    inner.once('error', fail)
    inner.once('connect', () => {
      inner.off('error', fail)
      inner.on('error', () => client.destroy())
      client.write('HTTP/1.1 200 Connection established\r\n\r\n')
      const mine = byUser.get(user) ?? new Set()
      byUser.set(user, mine.add(client as Socket))
      client.once('close', () => mine.delete(client as Socket))
      client.pipe(inner)
      let sending = Promise.resolve()
      inner.on('data', (chunk) => {
        inner.pause()
        bytes.set(user, (bytes.get(user) ?? 0) + chunk.length)
        sending = bucket.take(chunk.length).then(() => {
          if (client.destroyed) return
          client.write(chunk)
          inner.resume()
        })
      })
      inner.once('end', () => void sending.then(() => client.end()))
    })
  })
  const cut = (user: string): void => {
    for (const socket of byUser.get(user) ?? []) socket.destroy()
  }
  server.listen(0, address)
  await once(server, 'listening')
  server.unref()
  return {
    url: `http://${address}:${(server.address() as AddressInfo).port}`,
    asked,
    bytesOf: (user) => bytes.get(user) ?? 0,
    setRate: (bytesPerSecond) => bucket.setRate(bytesPerSecond),
    hold: () => bucket.hold(),
    release: () => bucket.release(),
    refuse(user) {
      refused.add(user)
      cut(user)
    },
    admit(user) {
      refused.delete(user)
      redirected.delete(user)
    },
    pin: (target, host) => void pinned.set(target, host),
    redirect(user, host) {
      redirected.set(user, host)
      cut(user)
    },
    async [Symbol.asyncDispose]() {
      server.close()
      for (const socket of sockets) socket.destroy()
    },
  }
}
