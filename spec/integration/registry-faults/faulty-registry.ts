import { once } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import { createServer, type Socket } from 'node:net'
import { buffer, text } from 'node:stream/consumers'
import type { KeyPair } from '../../../lib/base/core/credentials.ts'
import { elapse } from '../../support/elapse.ts'
import type { PlatformImage } from '../../support/oci-image.ts'
import { pullSecret } from '../../support/upstream-registry.ts'
import { countOf, type FaultCase, slowMs } from './cases.ts'

const login = `Basic ${btoa(`${pullSecret.username}:${pullSecret.password}`)}`
const clientOf = ({ remoteAddress, localAddress }: Socket) => `${remoteAddress} ${localAddress}`

/** A registry with TLS, bearer tokens, one tag and one fault. The lab injects the faults of DNS and of packets. */
export async function startFaultyRegistry(
  fault: FaultCase,
  { addresses, port, tls }: { addresses: readonly string[]; port: number; tls: KeyPair },
) {
  const { where, how } = fault
  const builds: PlatformImage[] = []
  const sockets = new Set<Socket>()
  const hits = new Map<string, number>()
  const recovery = Promise.withResolvers<void>()
  let isFaulty = false

  /** Counts for each client, so that Starling's own requests do not use up containerd's fault. */
  function strikes(place: FaultCase['where'], client: string): boolean {
    const count = hits.get(client) ?? 0
    if (!isFaulty || place !== where || count >= countOf(fault)) return false
    hits.set(client, count + 1)
    return true
  }

  /** Returns true if the fault has ended the request. */
  async function fails(place: FaultCase['where'], response: ServerResponse): Promise<boolean> {
    const client = clientOf(response.req.socket)
    if (!strikes(place, client)) return false
    if (how === 'slow' || how === 'dropped') {
      await (how === 'slow' ? elapse(slowMs, "the registry's latency") : recovery.promise)
      return false
    }
    if (how === 'closed') response.destroy()
    else if (how === 'refused') response.writeHead(403).end()
    // Containerd stops repeating a request once it has had the same status twice.
    else if (hits.get(client) === 1 && fault.length !== 'permanently') response.writeHead(503).end()
    else response.writeHead(504, 'Gateway Time-out').end()
    return true
  }

  async function handle(request: IncomingMessage, response: ServerResponse): Promise<unknown> {
    const { url = '', headers, method } = request
    const form = new URLSearchParams(await text(request))
    if (how === '5xx' && (await fails('connection', response))) return
    if (url.startsWith('/token')) {
      if (await fails('login', response)) return
      const isUser = headers.authorization === login || form.get('password') === pullSecret.password
      return response.end(JSON.stringify({ access_token: isUser ? 'user' : 'anonymous' }))
    }
    response.setHeader('docker-distribution-api-version', 'registry/2.0')
    if (fault.access === 'private' ? headers.authorization !== 'Bearer user' : !headers.authorization) {
      const error = headers.authorization ? ',error="insufficient_scope"' : ''
      const challenge = `Bearer realm="https://${headers.host}/token",service="registry"${error}`
      return response.writeHead(401, { 'www-authenticate': challenge }).end()
    }
    if (url.includes('/manifests/') && (await fails('manifest', response))) return
    const [, reference] = /^\/v2\/team\/app\/(?:manifests|blobs)\/([^?]+)/.exec(url) ?? []
    const current = builds.at(-1)
    if (reference === current?.layers[0]?.digest && (await fails('blob', response))) return
    const wanted = reference === '1' ? current?.root.digest : reference
    const blob = builds
      .flatMap(({ blobs }) => [...blobs.values()])
      .find((one) => one.descriptor.digest === wanted)
    if (blob === undefined) return response.writeHead(404).end()
    const { mediaType, digest, size } = blob.descriptor
    response.writeHead(200, {
      'content-type': mediaType,
      'content-length': size,
      'docker-content-digest': digest,
    })
    return response.end(method === 'HEAD' ? undefined : await buffer(blob.bytes()))
  }

  const https = createHttpsServer({ cert: tls.certPem, key: tls.keyPem }, (request, response) => {
    handle(request, response).catch(() => response.destroy())
  })

  async function accept(socket: Socket): Promise<void> {
    sockets.add(socket.on('error', () => {}).on('close', () => sockets.delete(socket)))
    if ((how === 'closed' || how === 'slow') && strikes('connection', clientOf(socket))) {
      if (how === 'closed') return void socket.resume().end()
      await elapse(slowMs, 'a slow handshake')
    }
    if (!socket.destroyed) https.emit('connection', socket)
  }

  const servers = addresses.map((address) => createServer(accept).listen(port, address))
  await Promise.all(servers.map((server) => once(server, 'listening')))
  const disconnect = () => {
    for (const socket of sockets) socket.destroy()
  }
  return {
    strikes,
    hasStruck: () => hits.size > 0,
    publish: (image: PlatformImage) => void builds.push(image),
    beginFault(): void {
      // An open connection would hide a fault of DNS or of new connections.
      disconnect()
      isFaulty = true
    },
    endFault(): void {
      isFaulty = false
      recovery.resolve()
    },
    [Symbol.dispose](): void {
      for (const server of servers) server.close()
      disconnect()
    },
  }
}
