import { querySchemas, supervisorSchemas } from './schemas.ts'

type SchemaName = keyof typeof supervisorSchemas

/** The clients that may call a route. */
export type RouteAccess = 'unauthenticated' | 'members' | 'servers'

/** A route definition. Both the router and the OpenAPI document are generated from these definitions. */
export interface RouteSpec {
  readonly method: 'GET' | 'POST'
  readonly path: string
  readonly access: RouteAccess
  readonly summary: string
  readonly body?: SchemaName
  readonly query?: keyof typeof querySchemas
  readonly answer: SchemaName | 'pem' | 'prometheus' | 'openapi'
}

export const supervisorRoutes = {
  cacerts: {
    method: 'GET',
    path: '/cacerts',
    access: 'unauthenticated',
    summary: 'Get the CA certificates, to be verified against the hash in a join token',
    answer: 'pem',
  },
  join: {
    method: 'POST',
    path: '/v1/join',
    access: 'unauthenticated',
    summary: 'Join as a node with a token and receive certificates',
    body: 'JoinRequest',
    answer: 'JoinAnswer',
  },
  joinServer: {
    method: 'POST',
    path: '/v1/servers/join',
    access: 'unauthenticated',
    summary: 'Join as a server with a server token and receive the encrypted cluster state',
    body: 'ServerJoinRequest',
    answer: 'SealedAnswer',
  },
  renew: {
    method: 'POST',
    path: '/v1/renew',
    access: 'members',
    summary: 'Renew the certificates of the calling node',
    body: 'RenewRequest',
    answer: 'JoinAnswer',
  },
  watch: {
    method: 'GET',
    path: '/v1/watch',
    access: 'members',
    summary: 'Long-poll for changes to settings, CA bundles, pre-shared keys, servers and revocations',
    query: 'watch',
    answer: 'WatchAnswer',
  },
  state: {
    method: 'GET',
    path: '/v1/servers/state',
    access: 'servers',
    summary: 'Long-poll for the complete cluster state (servers only)',
    query: 'state',
    answer: 'StateAnswer',
  },
  metrics: {
    method: 'GET',
    path: '/metrics',
    access: 'members',
    summary: 'Get Prometheus metrics (requires supervisor-metrics: true)',
    answer: 'prometheus',
  },
  healthz: {
    method: 'GET',
    path: '/healthz',
    access: 'members',
    summary: 'Liveness check',
    answer: 'Healthy',
  },
  readyz: {
    method: 'GET',
    path: '/readyz',
    access: 'members',
    summary: 'Readiness check; a server that responds is ready',
    answer: 'Ready',
  },
  openapi: {
    method: 'GET',
    path: '/v1/openapi.json',
    access: 'members',
    summary: 'Get this OpenAPI document',
    answer: 'openapi',
  },
} as const satisfies Readonly<Record<string, RouteSpec>>

const security: Readonly<Record<RouteAccess, readonly object[]>> = {
  unauthenticated: [],
  members: [{ clientCertificate: [] }],
  servers: [{ serverCertificate: [] }],
}

const contentOf = (answer: RouteSpec['answer']): object => {
  if (answer === 'pem') return { 'application/x-pem-file': { schema: { type: 'string' } } }
  if (answer === 'prometheus') return { 'text/plain': { schema: { type: 'string' } } }
  const schema = answer === 'openapi' ? { type: 'object' } : ref(answer)
  return { 'application/json': { schema } }
}

function ref(name: SchemaName): object {
  return { $ref: `#/components/schemas/${name}` }
}

function operationOf(id: string, route: RouteSpec): object {
  const query = route.query === undefined ? undefined : querySchemas[route.query].properties
  return {
    operationId: id,
    summary: route.summary,
    security: security[route.access],
    ...(query === undefined
      ? {}
      : {
          parameters: Object.entries(query).map(([name, schema]) => ({ name, in: 'query', schema })),
        }),
    ...(route.body === undefined
      ? {}
      : { requestBody: { required: true, content: { 'application/json': { schema: ref(route.body) } } } }),
    responses: {
      200: { description: route.summary, content: contentOf(route.answer) },
      default: {
        description: 'The request was rejected or failed',
        content: { 'application/json': { schema: ref('Failure') } },
      },
    },
  }
}

/** Returns the OpenAPI 3.1 document of the supervisor API. */
export function supervisorOpenApi(): Readonly<Record<string, unknown>> {
  const paths = Object.entries(supervisorRoutes).map(([id, route]: [string, RouteSpec]) => [
    route.path,
    { [route.method.toLowerCase()]: operationOf(id, route) },
  ])
  return {
    openapi: '3.1.0',
    info: {
      title: 'Starling supervisor',
      version: '1',
      description: 'The API of Starling servers on TCP port 9345. Requires TLS 1.2 or later.',
    },
    paths: Object.fromEntries(paths),
    components: {
      securitySchemes: {
        clientCertificate: { type: 'mutualTLS', description: 'A certificate issued by the client CA' },
        serverCertificate: {
          type: 'mutualTLS',
          description: 'A client certificate with the server role (URI starling-role:server)',
        },
      },
      schemas: supervisorSchemas,
    },
  }
}
