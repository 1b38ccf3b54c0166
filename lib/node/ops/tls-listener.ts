import { constants } from 'node:crypto'
import { once } from 'node:events'
import type { Server as HttpServer, RequestListener } from 'node:http'
import { createServer, type Server, type ServerOptions } from 'node:https'
import { advice } from '../../base/core/advice.ts'
import { unauthenticatedLimits } from '../../base/core/connection-limits.ts'
import type { CredentialSet } from '../../base/core/credentials.ts'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { type Endpoint, formatEndpoint } from '../../base/core/peer.ts'
import type { Logger } from '../../base/core/ports.ts'
import { systemClock } from '../../base/system/clock.ts'
import { ConnectionGuard } from '../../base/system/connection-guard.ts'

const maxConnections = 64
const handshakeTimeoutMs = 5000
const logEveryMs = 10_000

/**
 * Requires a certificate from the client CA. Session tickets are disabled, because resumption would skip verification.
 */
export function tlsOptions(credentials: CredentialSet): ServerOptions {
  return {
    cert: credentials.serving.certPem,
    key: credentials.serving.keyPem,
    ca: credentials.clientCaPem,
    requestCert: true,
    rejectUnauthorized: true,
    minVersion: 'TLSv1.2',
    secureOptions: constants.SSL_OP_NO_TICKET,
  }
}

/** Creates the HTTPS server. Rejected clients are logged at most once every ten seconds. */
export function createTlsServer(
  credentials: CredentialSet,
  http: ServerOptions,
  handler: RequestListener,
  log: Logger,
): Server {
  let refused = 0
  let loggedMs = Number.NEGATIVE_INFINITY
  const onRefused = (reason: string, remote: string | undefined): void => {
    refused += 1
    if (performance.now() - loggedMs < logEveryMs) return
    loggedMs = performance.now()
    log.warn({ refused, remote, reason }, 'rejected an unauthenticated ops API client')
  }
  const guard = new ConnectionGuard({
    bounds: { ...unauthenticatedLimits, maxConnections },
    clock: systemClock,
    onRefused,
  })
  const { blockList } = guard
  const server = createServer(
    { ...http, ...tlsOptions(credentials), handshakeTimeout: handshakeTimeoutMs, blockList },
    handler,
  )
  guard.watch(server)
  server.on('tlsClientError', (error, socket) => {
    socket.destroy()
    onRefused(systemErrorCode(error) ?? error.message, socket.remoteAddress)
  })
  return server
}

/**
 * @param key the configuration key or flag to name in errors
 * @throws StarlingError PORT_IN_USE, OPS_SOCKET_FAILED
 */
export async function listenOnTcp(server: HttpServer, endpoint: Endpoint, key = 'ops.listen'): Promise<void> {
  try {
    await once(server.listen({ host: endpoint.host, port: endpoint.port }), 'listening')
  } catch (error) {
    const where = formatEndpoint(endpoint)
    const code = systemErrorCode(error)
    if (code === 'EADDRINUSE') {
      throw new StarlingError('PORT_IN_USE', `${key} ${where} is already in use`, {
        hint: `stop the process that uses it, or change ${key}`,
        cause: error,
      })
    }
    const hint =
      code === 'EACCES'
        ? 'ports below 1024 need root'
        : `set ${advice.key(key)} to an address of this machine`
    throw new StarlingError('OPS_SOCKET_FAILED', `${key} ${where} cannot be opened (${code ?? error})`, {
      hint,
      cause: error,
    })
  }
}
