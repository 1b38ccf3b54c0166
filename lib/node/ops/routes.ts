import type { RequestListener, Server } from 'node:http'
import { Readable } from 'node:stream'
import { setImmediate as turn } from 'node:timers/promises'
import { TLSSocket } from 'node:tls'
import {
  type FastifyInstance,
  type FastifyReply,
  type FastifySchema,
  type FastifyServerOptions,
  fastify,
} from 'fastify'
import { StarlingError } from '../../base/core/errors.ts'
import type { AdminActions, NodeView } from '../../base/core/ops-view.ts'
import type { Logger } from '../../base/core/ports.ts'
import type { EventStreams } from './event-streams.ts'
import { getRoutes } from './get-routes.ts'
import type { Query } from './list-query.ts'
import { describeApi } from './open-api.ts'
import { addPage } from './page/serve.ts'

const maxUrlLength = 4096
const adminPath = '/api/v1/admin/'
const eventsPath = '/api/v1/events'
/** Large enough for the image names of a large pre-pull request. */
const maxAdminBodySizeBytes = 131_072
/** A rehearsal sends the pulls of all workloads together, because one pod can block another's pull. */
const maxRehearsalSizeBytes = 4 * 2 ** 20
/** The number of list entries that can be serialized within a few milliseconds. */
const entriesPerPiece = 1000

const statusOfCode: Readonly<Record<string, number>> = {
  DIGEST_INVALID: 400,
  REFERENCE_INVALID: 400,
  USAGE: 400,
  NOT_FOUND: 404,
  ROTATION_REFUSED: 409,
  OPS_UNAVAILABLE: 503,
}

export interface RoutesOptions {
  readonly view: NodeView
  readonly admin: AdminActions
  readonly streams: EventStreams
  readonly log: Logger
  /** Returns the reason for rejecting a client, or undefined if it is authorized. */
  readonly refuse: (socket: object) => string | undefined
  /** Reports whether the connection limit is exceeded. Event streams do not count. */
  readonly isOverLimit: (socket: object) => boolean
  readonly createServer: (handler: RequestListener) => Server
}

/** Agents support only these actions. All others require a server. */
function isAgentAction(action: string): boolean {
  return /^(?:peers|spread|imports|keep|outage|repair|rehearse)-/.test(action)
}

function errorBody(code: string, message: string): object {
  return { error: { code, message } }
}

/** Creates the ops API's routes. All are read-only except the admin actions, which require the Unix socket. */
export function createRoutes(options: RoutesOptions): FastifyInstance {
  const { view, log } = options
  const serverOptions: FastifyServerOptions = {
    logger: false,
    routerOptions: { maxParamLength: maxUrlLength },
    serverFactory: (handler) => options.createServer(handler as RequestListener),
    frameworkErrors: (_error, _request, reply: FastifyReply) => {
      reply.code(400).send(errorBody('USAGE', 'the URL is malformed'))
    },
  }
  const app = fastify({ ...serverOptions, bodyLimit: maxAdminBodySizeBytes })

  // Fastify's schema-based serializer would drop unknown fields. It is also slower here and costs 5 MiB.
  app.setSerializerCompiler(() => (data) => JSON.stringify(data))
  app.addHook('onRequest', async (request, reply) => {
    const { headers, method, socket, url } = request.raw
    const refusal = options.refuse(socket)
    if (refusal !== undefined) {
      return reply.code(403).header('connection', 'close').send(errorBody('USAGE', refusal))
    }
    if (options.isOverLimit(socket) && url?.startsWith(eventsPath) !== true) {
      reply.code(503).header('connection', 'close')
      return reply.send(errorBody('OPS_UNAVAILABLE', 'too many open connections; close idle ones and retry'))
    }
    if (method === 'POST' && url?.startsWith(adminPath) && !(socket instanceof TLSSocket)) return undefined
    if (method !== 'GET' && method !== 'HEAD') {
      reply.code(405).header('allow', 'GET, HEAD').header('connection', 'close')
      return reply.send(errorBody('USAGE', `${method} is not allowed: this API is read-only`))
    }
    if ((headers['content-length'] ?? '0') !== '0' || headers['transfer-encoding'] !== undefined) {
      reply.code(413).header('connection', 'close')
      return reply.send(errorBody('USAGE', 'the request must not have a body'))
    }
    if ((url?.length ?? 0) > maxUrlLength) {
      return reply.code(414).send(errorBody('USAGE', `the URL is longer than ${maxUrlLength} characters`))
    }
    return undefined
  })
  app.setNotFoundHandler((request, reply) => {
    const path = request.url.split('?', 1)[0]?.slice(0, 200)
    reply
      .code(404)
      .send(
        errorBody('NOT_FOUND', `unknown route ${path}; see /api/v1/openapi.json for the available routes`),
      )
  })
  app.setErrorHandler((error, request, reply) => {
    const status = error instanceof StarlingError ? statusOfCode[error.code] : undefined
    if (status !== undefined && error instanceof StarlingError) {
      return reply.code(status).send(errorBody(error.code, error.format()))
    }
    const given = error instanceof Error && 'statusCode' in error ? error.statusCode : undefined
    if (typeof given === 'number' && given >= 400 && given < 500) {
      return reply.code(given).send(errorBody('USAGE', 'the request is malformed'))
    }
    log.error({ error, path: request.url.slice(0, 200) }, 'a request to the ops API failed')
    if (error instanceof StarlingError && error.code !== 'INTERNAL')
      return reply.code(500).send(errorBody(error.code, error.format()))
    return reply.code(500).send(errorBody('INTERNAL', "internal error; see the node's log for details"))
  })

  async function runAction(action: string, body: unknown): Promise<unknown> {
    const act = Object.hasOwn(options.admin, action) ? options.admin[action] : undefined
    if (act === undefined) {
      const why = Object.keys(options.admin).every(isAgentAction)
        ? 'this node is not a server; run the command on a server'
        : 'unknown action'
      throw new StarlingError('NOT_FOUND', `${action.slice(0, 100)}: ${why}`)
    }
    return act(body)
  }
  app.post<{ Params: { action: string } }>(`${adminPath}:action`, ({ params, body }) =>
    runAction(params.action, body),
  )
  app.post(`${adminPath}rehearse-pulls`, { bodyLimit: maxRehearsalSizeBytes }, ({ body }) =>
    runAction('rehearse-pulls', body),
  )
  for (const route of getRoutes) {
    // The wildcard lets clients send image references without escaping slashes.
    const path = route.path.replace('{image}', '*').replace(/\{(\w+)\}/, ':name')
    const schema: FastifySchema = { response: { 200: route.schema } }
    app.get(path, { schema }, async (request, reply) => {
      const { name, '*': image = name ?? '' } = request.params as Readonly<Record<string, string | undefined>>
      const asked = { name: image, query: request.query as Query }
      const { body, status = 200, headers = {} } = await route.answer(view, asked)
      reply.code(status).headers(headers)
      if (!Array.isArray(body) || body.length <= entriesPerPiece) return reply.send(body)
      return reply.type('application/json; charset=utf-8').send(Readable.from(jsonPieces(body)))
    })
  }
  app.get('/api/v1/openapi.json', async () => describeApi())
  app.get('/api/v1/events', (request, reply) => {
    const { after, follow } = request.query as Query
    const last = request.headers['last-event-id'] ?? after
    options.streams.open(
      request.raw,
      reply.raw,
      typeof last === 'string' ? last : undefined,
      follow !== 'false',
    )
    reply.hijack()
  })
  app.get('/api/v1/metrics', async (_request, reply) => {
    reply.type('text/plain; version=0.0.4; charset=utf-8')
    return view.metrics()
  })
  addPage(app)
  return app
}

/** Serializes a long list in chunks, yielding to the event loop so that heartbeats are not delayed. */
async function* jsonPieces(list: readonly unknown[]): AsyncGenerator<string> {
  for (let start = 0; start < list.length; start += entriesPerPiece) {
    const piece = JSON.stringify(list.slice(start, start + entriesPerPiece)).slice(1, -1)
    yield `${start === 0 ? '[' : ','}${piece}`
    await turn()
  }
  yield ']'
}
