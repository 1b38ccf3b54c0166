import type { Server } from 'node:https'
import type { TLSSocket } from 'node:tls'
import { type FastifyInstance, type FastifyReply, type FastifyRequest, fastify } from 'fastify'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger, Metrics } from '../../base/core/ports.ts'
import type { ClientCheck } from '../trust/client-check.ts'
import type { Identity } from '../trust/identity.ts'
import { type JoinRefusal, JoinRefusedError } from '../trust/join-refusal.ts'
import type {
  JoinRequest,
  RenewRequest,
  ServerJoinRequest,
  SupervisorApi,
  SupervisorCaller,
  WatchQuery,
} from './api.ts'
import { addressOf, callerOf } from './caller.ts'
import { identityHeader, provedIdentity, proveIdentity } from './identity-proof.ts'
import { type RouteSpec, supervisorOpenApi, supervisorRoutes } from './openapi.ts'
import { querySchemas, supervisorSchemas } from './schemas.ts'

const maxUrlLength = 2048
const maxBodySizeBytes = 65_536

const statusOfReason: Partial<Record<JoinRefusal, number>> = {
  malformed: 400,
  'request-malformed': 400,
  rate: 429,
  busy: 503,
}

export interface SupervisorRoutesOptions {
  readonly api: SupervisorApi
  /** The identity that this server proves to other servers. */
  readonly identity: Identity
  readonly clients: ClientCheck
  readonly log: Logger
  readonly metrics: Metrics
  readonly createServer: (handler: (...args: never[]) => void) => Server
}

type RouteId = keyof typeof supervisorRoutes
type Handler = (request: FastifyRequest, reply: FastifyReply) => Promise<unknown>

const failure = (code: string, message: string, reason?: string): object => ({
  error: { code, message: message.slice(0, 2000), ...(reason === undefined ? {} : { reason }) },
})

/**
 * Builds the routes defined in openapi.ts. Clients without a certificate or token can read only the CA certificates.
 */
export function createSupervisorRoutes(options: SupervisorRoutesOptions): FastifyInstance {
  const { api, identity, log, metrics } = options
  const routeOf = (request: FastifyRequest): (RouteSpec & { id: RouteId }) | undefined => {
    const { method, url } = request.routeOptions
    const found = Object.entries(supervisorRoutes).find(
      ([, route]) => route.path === url && [method].flat().includes(route.method),
    )
    return found === undefined ? undefined : { ...found[1], id: found[0] as RouteId }
  }
  const callers = new WeakMap<FastifyRequest, SupervisorCaller>()

  const app = fastify({
    logger: false,
    bodyLimit: maxBodySizeBytes,
    exposeHeadRoutes: false,
    ajv: { customOptions: { removeAdditional: false, coerceTypes: false, useDefaults: false } },
    serverFactory: (handler) => options.createServer(handler as (...args: never[]) => void),
    frameworkErrors: (_error, _request, reply: FastifyReply) => {
      reply.code(401).header('connection', 'close').send(failure('JOIN_REFUSED', 'the URL is malformed'))
    },
  })

  app.addHook('onRequest', async (request, reply) => {
    const route = routeOf(request)
    if ((request.raw.url?.length ?? 0) > maxUrlLength) {
      return reply.code(414).header('connection', 'close').send(failure('USAGE', 'the URL is too long'))
    }
    if (route?.access === 'unauthenticated') return undefined
    const caller = callerOf(request.raw.socket as TLSSocket, options.clients)
    const allowed = caller !== undefined && (route?.access !== 'servers' || caller.server)
    if (caller !== undefined && allowed) {
      callers.set(request, caller)
      return undefined
    }
    metrics.count('starling_supervisor_refused_total', { reason: 'certificate' })
    const needed = route?.access === 'servers' ? 'with the server role' : 'issued by this cluster'
    const status = caller === undefined ? 401 : 403
    return reply
      .code(status)
      .header('connection', 'close')
      .send(failure('JOIN_REFUSED', `a client certificate ${needed} is required`, 'certificate'))
  })
  app.addHook('onResponse', async (request, reply) => {
    const labels = { route: routeOf(request)?.id ?? 'other', status: String(reply.statusCode) }
    metrics.count('starling_supervisor_requests_total', labels)
  })
  app.setNotFoundHandler((_request, reply) => {
    reply.code(404).send(failure('NOT_FOUND', 'no such route'))
  })
  app.setErrorHandler((error, request, reply) => {
    if (error instanceof JoinRefusedError) {
      metrics.count('starling_supervisor_refused_total', { reason: error.reason })
      reply.code(statusOfReason[error.reason] ?? 403)
      if (error.reason === 'rate' || error.reason === 'busy') reply.header('retry-after', '10')
      return reply.send(failure(error.code, error.format(), error.reason))
    }
    const status = statusOf(error)
    if (status < 500) {
      metrics.count('starling_supervisor_refused_total', { reason: 'malformed' })
      return reply
        .code(status)
        .header('connection', 'close')
        .send(failure('JOIN_REFUSED', describeError(error), 'malformed'))
    }
    log.error({ error, route: routeOf(request)?.id }, 'a request to the supervisor failed')
    const known = error instanceof StarlingError ? error.code : 'INTERNAL'
    return reply
      .code(503)
      .send(failure(known, 'the server cannot process the request; see its log for details'))
  })

  const caller = (request: FastifyRequest): SupervisorCaller => {
    const found = callers.get(request)
    if (found === undefined) throw new StarlingError('INTERNAL', 'the request has no authenticated caller')
    return found
  }
  const handlers: Readonly<Record<RouteId, Handler>> = {
    cacerts: async (_request, reply) => {
      reply.type('application/x-pem-file')
      return api.caBundle()
    },
    join: (request) => api.join(request.body as JoinRequest, addressOf(request.raw.socket)),
    joinServer: (request) =>
      api.joinServer(request.body as ServerJoinRequest, addressOf(request.raw.socket), identityOf(request)),
    renew: (request) => api.renew(request.body as RenewRequest, caller(request)),
    watch: (request, reply) => api.watch(request.query as WatchQuery, caller(request), endOf(reply)),
    state: (request, reply) => {
      reply.header(identityHeader, proveIdentity(request.raw.socket as TLSSocket, 'listener', identity))
      const { tag } = request.query as { tag?: string }
      return api.state(tag, { ...caller(request), identity: identityOf(request) }, endOf(reply))
    },
    metrics: async (request, reply) => {
      const text = await api.metrics(caller(request))
      if (text === undefined) {
        return reply.code(404).send(failure('NOT_FOUND', 'supervisor-metrics is disabled on this server'))
      }
      reply.type('text/plain; version=0.0.4; charset=utf-8')
      return text
    },
    healthz: async () => ({ healthy: true }),
    readyz: async () => ({ ready: true, reasons: [] }),
    openapi: async () => supervisorOpenApi(),
  }
  for (const [id, route] of Object.entries(supervisorRoutes) as [RouteId, RouteSpec][]) {
    const schema = {
      ...(route.body === undefined ? {} : { body: supervisorSchemas[route.body] }),
      ...(route.query === undefined ? {} : { querystring: querySchemas[route.query] }),
    }
    app.route({ method: route.method, url: route.path, schema, handler: handlers[id] })
  }
  return app
}

function identityOf({ raw, headers }: FastifyRequest): PeerId | undefined {
  return provedIdentity(raw.socket as TLSSocket, 'dialer', headers[identityHeader])
}

/** Returns a signal that aborts if the client disconnects before the response is sent. */
function endOf(reply: FastifyReply): AbortSignal {
  const controller = new AbortController()
  reply.raw.once('close', () => controller.abort())
  return controller.signal
}

function statusOf(error: unknown): number {
  const status = error instanceof Error && 'statusCode' in error ? error.statusCode : undefined
  return typeof status === 'number' ? status : 500
}
