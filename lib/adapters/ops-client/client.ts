import type {
  ClusterActivityView,
  ClusterHealthView,
  EventView,
  ExplainView,
  HistoryView,
  TransfersView,
} from '../../base/core/activity-view.ts'
import type { RegistrySummary } from '../../base/core/cluster.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type {
  DrainView,
  ImagesQuery,
  ImageView,
  ListQuery,
  Page,
  PeersQuery,
  PeerView,
  ReadyView,
  RequestView,
  StatusView,
  WhereView,
} from '../../base/core/ops-view.ts'
import type { OutageReadiness } from '../../base/core/outage-readiness.ts'
import { readEvents } from './event-reader.ts'
import { type OpsResponse, openResponse, readBody, sendRequest, unavailable } from './socket-request.ts'

export interface EventsOptions {
  /** Replays buffered events after this ID. Use 0 to replay all of them. */
  readonly after?: number
  /** If false, the stream ends after the replay. */
  readonly follow?: boolean
  readonly signal?: AbortSignal
}

/** A client for the ops API. Every method throws StarlingError OPS_UNAVAILABLE if the node is unreachable. */
export interface OpsClient {
  status(): Promise<StatusView>
  peers(): Promise<readonly PeerView[]>
  registries(): Promise<readonly RegistrySummary[]>
  images(query?: Pick<ImagesQuery, 'lost'>): Promise<readonly ImageView[]>
  /**
   * The `list…` methods return one page of results.
   * @throws StarlingError USAGE
   */
  listPeers(query: PeersQuery): Promise<Page<PeerView>>
  listRegistries(query: ListQuery): Promise<Page<RegistrySummary>>
  listImages(query: ImagesQuery): Promise<Page<ImageView>>
  outage(): Promise<OutageReadiness>
  /** @throws StarlingError DIGEST_INVALID, REFERENCE_INVALID */
  where(query: string): Promise<WhereView>
  /** @throws StarlingError NOT_FOUND, USAGE */
  drainCheck(node: string): Promise<DrainView>
  /** @throws StarlingError NOT_FOUND if the request is unknown or still running */
  request(id: string): Promise<RequestView>
  transfers(): Promise<TransfersView>
  history(): Promise<HistoryView>
  /** Returns cluster-wide traffic for the last hour. */
  activity(): Promise<ClusterActivityView>
  /** @throws StarlingError NOT_FOUND if the node's version does not report cluster health */
  cluster(): Promise<ClusterHealthView>
  /** @throws StarlingError DIGEST_INVALID, REFERENCE_INVALID */
  explain(query: string): Promise<ExplainView>
  /** Streams the node's events until `signal` is aborted or the node closes the stream. */
  events(options?: EventsOptions): AsyncIterable<EventView>
  ready(): Promise<ReadyView>
  metrics(): Promise<string>
  /**
   * Runs an administrative action.
   * @throws StarlingError USAGE, NOT_FOUND, DISK_FULL
   */
  admin<T>(action: string, body?: object): Promise<T>
}

/** Errors that the user can fix keep their code. All others become OPS_UNAVAILABLE. */
const userErrorCodes = [
  'DIGEST_INVALID',
  'REFERENCE_INVALID',
  'NOT_FOUND',
  'USAGE',
  'DISK_FULL',
  'ROTATION_REFUSED',
  'TRUST_FILE_INVALID',
  'TRUST_FILE_UNSAFE',
  'CERTIFICATE_EXPIRED',
  'CERTIFICATE_MISMATCH',
] as const

/** Creates a client that opens a new Unix socket connection for each call. */
export function createOpsClient(socketPath: string, timeoutMs?: number): OpsClient {
  function parse(response: OpsResponse): unknown {
    try {
      return JSON.parse(response.body)
    } catch (cause) {
      throw unavailable(
        socketPath,
        'the response is not from Starling',
        'specify the ops socket with --socket',
        cause,
      )
    }
  }

  async function json<T>(path: string, accepted: readonly number[] = [200]): Promise<T> {
    return read(await sendRequest(socketPath, path, { timeoutMs }), accepted)
  }

  function read<T>(response: OpsResponse, accepted: readonly number[] = [200]): T {
    const value = parse(response)
    if (accepted.includes(response.status)) return value as T
    const { code, message } = (value as { error?: { code?: unknown; message?: unknown } } | null)?.error ?? {}
    const text = typeof message === 'string' ? message : `the node responded with status ${response.status}`
    throw new StarlingError(userErrorCodes.find((known) => known === code) ?? 'OPS_UNAVAILABLE', text)
  }

  async function fetchPage<T>(path: string, query: object): Promise<Page<T>> {
    const asked = { offset: 0, ...query }
    const text = new URLSearchParams(Object.entries(asked).map(([name, value]) => [name, String(value)]))
    const response = await sendRequest(socketPath, `/api/v1/${path}?${text}`, { timeoutMs })
    const items = read<readonly T[]>(response)
    return { total: Number(response.headers['x-total-count'] ?? items.length), items }
  }

  async function* events({ after, follow = true, signal }: EventsOptions = {}): AsyncGenerator<EventView> {
    const query = new URLSearchParams({ ...(after === undefined ? {} : { after: String(after) }) })
    if (!follow) query.set('follow', 'false')
    try {
      const incoming = await openResponse(socketPath, `/api/v1/events?${query}`, { signal, timeoutMs })
      if (incoming.statusCode === 200) yield* readEvents(incoming)
      else read(await readBody(socketPath, incoming))
    } catch (error) {
      if (signal?.aborted !== true) throw error
    }
  }

  return {
    status: () => json('/api/v1/status'),
    peers: () => json('/api/v1/peers'),
    registries: () => json('/api/v1/registries'),
    images: (query) => json(`/api/v1/images${query?.lost ? '?lost=true' : ''}`),
    listPeers: (query) => fetchPage('peers', query),
    listRegistries: (query) => fetchPage('registries', query),
    listImages: (query) => fetchPage('images', query),
    outage: () => json('/api/v1/outage'),
    where: (query) => json(`/api/v1/where/${encodeURIComponent(query)}`),
    drainCheck: (node) => json(`/api/v1/drain-check/${encodeURIComponent(node)}`),
    request: (id) => json(`/api/v1/requests/${encodeURIComponent(id)}`),
    transfers: () => json('/api/v1/transfers'),
    history: () => json('/api/v1/history'),
    activity: () => json('/api/v1/activity'),
    cluster: () => json('/api/v1/cluster'),
    explain: (query) => json(`/api/v1/explain/${encodeURIComponent(query)}`),
    events,
    ready: () => json('/readyz', [200, 503]),
    admin: async (action, body = {}) =>
      read(await sendRequest(socketPath, `/api/v1/admin/${action}`, { timeoutMs, body })),
    async metrics() {
      const response = await sendRequest(socketPath, '/api/v1/metrics', { timeoutMs })
      if (response.status === 200) return response.body
      throw unavailable(socketPath, `the response has status ${response.status}`, "check the node's log")
    },
  }
}
