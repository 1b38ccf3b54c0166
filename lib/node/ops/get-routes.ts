import { clusterActivity, explain, history, transfers } from '../../base/core/api/activity.ts'
import { drain, image, peer, request, where } from '../../base/core/api/cluster.ts'
import { clusterHealth } from '../../base/core/api/cluster-health.ts'
import { outageReadiness } from '../../base/core/api/outage.ts'
import { pulls } from '../../base/core/api/pulls.ts'
import { type JsonSchema, list, type TypedSchema } from '../../base/core/api/shape.ts'
import { spreads } from '../../base/core/api/spread.ts'
import { health, ready, status } from '../../base/core/api/status.ts'
import { registrySummary } from '../../base/core/api/store.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { NodeView, Page } from '../../base/core/ops-view.ts'
import {
  imagesQueryOf,
  listParameters,
  listQueryOf,
  lostParameter,
  peersQueryOf,
  type Query,
  type QueryParameter,
  stateParameter,
} from './list-query.ts'

const maxImageLength = 2048

export interface RouteResponse<T> {
  readonly body: T
  /** Default: 200. */
  readonly status?: number
  readonly headers?: Readonly<Record<string, string>>
}

export interface RouteRequest {
  /** The path parameter, or an empty string if the route has none. */
  readonly name: string
  readonly query: Query
}

/** Defines both the handler and the OpenAPI description of a JSON route. */
export interface GetRoute {
  /** May contain one `{parameter}`. The value of `{image}` can include slashes. */
  readonly path: string
  readonly summary: string
  readonly parameters: readonly QueryParameter[]
  readonly schema: JsonSchema
  /** Statuses other than 200 that use the same response schema. */
  readonly otherStatuses: readonly number[]
  readonly answer: (view: NodeView, asked: RouteRequest) => Promise<RouteResponse<unknown>>
}

function route<T>(
  path: string,
  summary: string,
  schema: TypedSchema<T>,
  read: (view: NodeView, asked: RouteRequest) => T | Promise<T>,
): GetRoute {
  const answer: GetRoute['answer'] = async (view, asked) => ({ body: await read(view, asked) })
  return { path, summary, parameters: [], schema: schema.json, otherStatuses: [], answer }
}

interface ListSource<T, Q> {
  readonly parameters: readonly QueryParameter[]
  readonly queryOf: (query: Query) => Q | undefined
  readonly all: (view: NodeView) => readonly T[] | Promise<readonly T[]>
  readonly page: (view: NodeView, query: Q) => Page<T> | Promise<Page<T>>
}

/** Responds with the requested page, or with the entire list if there is no query. */
function listRoute<T, Q>(
  path: string,
  summary: string,
  item: TypedSchema<T>,
  source: ListSource<T, Q>,
): GetRoute {
  const answer: GetRoute['answer'] = async (view, asked) => {
    const query = source.queryOf(asked.query)
    const page = query === undefined ? undefined : await source.page(view, query)
    const body = page?.items ?? (await source.all(view))
    return { body, headers: { 'x-total-count': String(page?.total ?? body.length) } }
  }
  return { path, summary, parameters: source.parameters, schema: list(item).json, otherStatuses: [], answer }
}

/** @throws StarlingError USAGE */
function imageIn({ name }: RouteRequest): string {
  if (name !== '' && name.length <= maxImageLength) return name
  throw new StarlingError(
    'USAGE',
    `specify a digest or an image reference of at most ${maxImageLength} characters`,
  )
}

export const getRoutes: readonly GetRoute[] = [
  route('/api/v1/status', 'Node status and current problems', status, (view) => view.status()),
  route('/api/v1/cluster', 'Health, version and traffic totals of every node', clusterHealth, (view) =>
    view.cluster(),
  ),
  listRoute('/api/v1/peers', 'Known cluster members, including this node', peer, {
    parameters: [...listParameters, stateParameter],
    queryOf: peersQueryOf,
    all: (view) => view.peers(),
    page: (view, query) => view.listPeers(query),
  }),
  listRoute('/api/v1/registries', 'Mirrored registries, with tag and digest counts', registrySummary, {
    parameters: listParameters,
    queryOf: listQueryOf,
    all: (view) => view.registries(),
    page: (view, query) => view.listRegistries(query),
  }),
  listRoute('/api/v1/images', 'Images and the nodes that hold them', image, {
    parameters: [...listParameters, lostParameter],
    queryOf: imagesQueryOf,
    all: async (view) => (await view.listImages({})).items,
    page: (view, query) => view.listImages(query),
  }),
  route(
    '/api/v1/outage',
    'Images in use that could start without their registry',
    outageReadiness,
    async (view) => {
      if (view.outage === undefined)
        throw new StarlingError('NOT_FOUND', 'the count of images in use is not available')
      return view.outage()
    },
  ),
  route('/api/v1/where/{image}', 'Nodes that hold an image or digest', where, (view, asked) =>
    view.where(imageIn(asked)),
  ),
  route(
    '/api/v1/explain/{image}',
    'How this node would pull an image, and recent requests for it',
    explain,
    (view, asked) => view.explain(imageIn(asked)),
  ),
  route('/api/v1/transfers', 'Active and recent manifest and blob requests', transfers, (view) =>
    view.transfers(),
  ),
  route('/api/v1/pulls', 'Running image pulls in the cluster', pulls, (view) => view.pulls()),
  route('/api/v1/spread', 'Pre-pull jobs that this node started or takes part in', spreads, (view) =>
    view.spread(),
  ),
  route('/api/v1/history', 'Requests and bytes per minute for the last 12 hours', history, (view) =>
    view.history(),
  ),
  route('/api/v1/activity', 'Cluster-wide traffic in the last hour', clusterActivity, (view) =>
    view.activity(),
  ),
  route(
    '/api/v1/drain-check/{node}',
    'Content that only the given node holds',
    drain,
    async (view, { name }) => (await view.thoroughDrainCheck?.(name)) ?? view.drainCheck(name),
  ),
  route(
    '/api/v1/requests/{id}',
    'Outcome of the request that had this ID in its Starling-Request header',
    request,
    (view, { name }) => view.request(name),
  ),
  route('/healthz', 'Liveness probe', health, () => ({ healthy: true })),
  {
    ...route('/readyz', 'Readiness probe', ready, (view) => view.ready()),
    otherStatuses: [503],
    async answer(view) {
      const body = view.ready()
      return { body, status: body.ready ? 200 : 503 }
    },
  },
]
