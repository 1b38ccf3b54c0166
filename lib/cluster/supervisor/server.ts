import { constants } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type Server, type ServerOptions } from 'node:https'
import { type ConnectionBounds, unauthenticatedLimits } from '../../base/core/connection-limits.ts'
import type { KeyPair } from '../../base/core/credentials.ts'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { type Endpoint, formatEndpoint, needsIpv6Only } from '../../base/core/peer.ts'
import type { Clock, Logger, Metrics, Service, Subscribable } from '../../base/core/ports.ts'
import { ConnectionGuard } from '../../base/system/connection-guard.ts'
import { closeServer } from '../../base/system/http.ts'
import { ThrottledLog } from '../../base/system/throttled-log.ts'
import { ClientCheck } from '../trust/client-check.ts'
import type { Identity } from '../trust/identity.ts'
import type { SupervisorApi } from './api.ts'
import { createSupervisorRoutes } from './routes.ts'

/** Certificates of the endpoint. A change applies to new connections. */
export interface SupervisorTls {
  readonly serving: KeyPair
  /** Bundle of the client CA. */
  readonly clientCaPem: string
}

export interface SupervisorServerOptions {
  readonly api: SupervisorApi
  /** The identity that this server proves to other servers. */
  readonly identity: Identity
  readonly listen: readonly Endpoint[]
  readonly tls: Subscribable<SupervisorTls>
  readonly bounds?: Partial<ConnectionBounds>
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

export interface SupervisorServer extends Service {
  /** Returns the bound endpoints, with the assigned ports if port 0 was requested. */
  addresses(): readonly Endpoint[]
}

const handshakeTimeoutMs = 5_000
/** These timeouts limit how long a slow client may take to send a request. They do not limit long-poll responses. */
const httpOptions: ServerOptions = {
  maxHeaderSize: 8_192,
  headersTimeout: 5_000,
  requestTimeout: 10_000,
  keepAliveTimeout: 60_000,
  connectionsCheckingInterval: 1_000,
}
const maxConnections = 16_384

function tlsOptions({ serving, clientCaPem }: SupervisorTls): ServerOptions {
  return {
    cert: serving.certPem,
    key: serving.keyPem,
    ca: clientCaPem,
    requestCert: true,
    // Fetching the CA bundle and joining need no client certificate. The other routes check it per request.
    rejectUnauthorized: false,
    minVersion: 'TLSv1.2',
    // Session resumption would skip certificate verification.
    secureOptions: constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION,
  }
}

/** HTTPS for agents and other servers. `start` throws StarlingError PORT_IN_USE, CONFIG_INVALID. */
export function createSupervisorServer(options: SupervisorServerOptions): SupervisorServer {
  const { api, clock, listen, log, metrics, tls } = options
  const guard = new ConnectionGuard({
    bounds: { ...unauthenticatedLimits, maxConnections, ...options.bounds },
    clock,
    onRefused: refused,
  })
  const servers: Server[] = []
  let handle: ((...args: never[]) => void) | undefined
  let unsubscribe: (() => void) | undefined
  const refusals = new ThrottledLog(log, clock)
  const trust = () => ({ clientCaPem: tls.current().clientCaPem, revocations: api.revocations() })
  const routes = createSupervisorRoutes({
    api,
    identity: options.identity,
    clients: new ClientCheck(trust, () => clock.wallMs()),
    log,
    metrics,
    createServer: (handler) => {
      handle = handler
      return makeServer()
    },
  })

  function refused(reason: string, remote: string): void {
    metrics.count('starling_supervisor_connections_refused_total', { reason })
    refusals.warn(reason, 'refused a connection to the supervisor', () => ({ reason, remote }))
  }

  function makeServer(): Server {
    const server = createServer(
      {
        ...httpOptions,
        ...tlsOptions(tls.current()),
        handshakeTimeout: handshakeTimeoutMs,
        blockList: guard.blockList,
      },
      handle as never,
    )
    guard.watch(server)
    server.on('tlsClientError', (_error, socket) => {
      socket.destroy()
      metrics.count('starling_supervisor_connections_refused_total', { reason: 'handshake' })
    })
    return server
  }

  async function stop(): Promise<void> {
    unsubscribe?.()
    unsubscribe = undefined
    const closing = servers.splice(0).map(closeServer)
    guard.closeAll()
    await Promise.all(closing)
    await routes.close()
  }

  return {
    stop,
    addresses: () =>
      servers.flatMap((server) => {
        const bound = server.address()
        return typeof bound === 'object' && bound !== null ? { host: bound.address, port: bound.port } : []
      }),
    async start() {
      try {
        await routes.ready()
        for (const [index, endpoint] of listen.entries()) {
          const server = index === 0 ? (routes.server as unknown as Server) : makeServer()
          await listenOn(server, endpoint, listen)
          servers.push(server)
        }
      } catch (error) {
        await stop()
        throw error
      }
      unsubscribe = tls.subscribe((next) => {
        for (const server of servers) server.setSecureContext(tlsOptions(next))
      })
      log.info({ listen: listen.map(formatEndpoint) }, 'the supervisor is listening')
    },
  }
}

async function listenOn(server: Server, endpoint: Endpoint, all: readonly Endpoint[]): Promise<void> {
  const ipv6Only = needsIpv6Only(endpoint, all)
  server.listen({ host: endpoint.host, port: endpoint.port, backlog: 511, ipv6Only })
  await once(server, 'listening').catch((cause: unknown) => {
    const where = formatEndpoint(endpoint)
    const code = systemErrorCode(cause)
    if (code === 'EADDRINUSE') {
      const hint =
        'stop the process that uses it (RKE2 and K3s servers use 9345 and 6443) or change supervisor.listen'
      throw new StarlingError('PORT_IN_USE', `supervisor.listen ${where} is already in use`, { hint, cause })
    }
    throw new StarlingError('CONFIG_INVALID', `supervisor.listen ${where} cannot be opened (${code})`, {
      hint: 'set supervisor.listen to an address of this machine',
      cause,
    })
  })
}
