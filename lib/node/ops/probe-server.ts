import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import { unauthenticatedLimits } from '../../base/core/connection-limits.ts'
import type { NodeView } from '../../base/core/ops-view.ts'
import type { Endpoint } from '../../base/core/peer.ts'
import { formatEndpoint } from '../../base/core/peer.ts'
import type { Logger, Service } from '../../base/core/ports.ts'
import { systemClock } from '../../base/system/clock.ts'
import { ConnectionGuard } from '../../base/system/connection-guard.ts'
import { closeServer, createServer } from '../../base/system/http.ts'
import { listenOnTcp } from './tls-listener.ts'

export interface ProbeServerOptions {
  readonly view: Pick<NodeView, 'ready' | 'metrics'>
  readonly listen: Endpoint
  /** Whether to serve `/metrics` too. */
  readonly metrics: boolean
  readonly log: Logger
}

const timeouts = {
  maxHeaderSize: 4096,
  headersTimeout: 2000,
  requestTimeout: 5000,
  keepAliveTimeout: 5000,
  connectionsCheckingInterval: 1000,
}

/** Serves `/healthz`, `/readyz` and optionally `/metrics` over plain HTTP, for clients without a certificate. */
export function createProbeServer({ view, listen, metrics, log }: ProbeServerOptions): Service {
  const server: Server = createServer(timeouts, (request, response) => {
    answer(request, response).catch((error) => {
      log.error({ error, path: request.url?.slice(0, 200) }, 'a health probe request failed')
      response.destroy()
    })
  })
  // This port is unauthenticated. The guard evicts idle connections so that they cannot block probes.
  new ConnectionGuard({
    bounds: { ...unauthenticatedLimits, maxConnections: 0 },
    clock: systemClock,
    onRefused: (reason, remote) => log.debug({ reason, remote }, 'closed a connection to the health port'),
  }).watch(server)

  async function answer({ method, url = '' }: IncomingMessage, response: ServerResponse): Promise<void> {
    const [path, query] = url.split('?', 2)
    const send = (status: number, body: string, type = 'application/json') => {
      response.writeHead(status, { 'content-type': type, 'content-length': Buffer.byteLength(body) })
      response.end(method === 'HEAD' ? undefined : body)
    }
    if (method !== 'GET' && method !== 'HEAD') return send(405, '{"error":"only GET and HEAD are allowed"}')
    // Unlike readiness, a finished start does not depend on containerd or the settings, which a restart would not repair.
    if (path === '/healthz' && query === 'started' && view.ready().starting)
      return send(503, '{"starting":true}')
    if (path === '/healthz') return send(200, '{"healthy":true}')
    if (path === '/readyz') {
      const ready = view.ready()
      const isOfUse = ready.ready && ready.passedBy === undefined
      return send(isOfUse ? 200 : 503, JSON.stringify(ready))
    }
    if (path === '/metrics' && metrics) {
      return send(200, await view.metrics(), 'text/plain; version=0.0.4; charset=utf-8')
    }
    return send(404, '{"error":"not found; use /healthz, /readyz or, with health.metrics, /metrics"}')
  }

  return {
    async start() {
      await listenOnTcp(server, listen, 'health.listen')
      log.info({ listen: formatEndpoint(listen), metrics }, 'serving health probes over plain HTTP')
    },
    async stop() {
      if (server.listening) await closeServer(server)
    },
  }
}
