import type { IncomingMessage, ServerResponse } from 'node:http'
import { threadId } from 'node:worker_threads'
import { type ClientKind, clientKind, rightsOf } from '../../../base/core/client.ts'
import { tokenFor } from '../../../base/core/credential-test.ts'
import { describeError } from '../../../base/core/errors.ts'
import type { ContentRequest, RequestReport } from '../../../base/core/lookup.ts'
import { mirrorOnlyHeader } from '../../../base/core/mirror-header.ts'
import type { Logger } from '../../../base/core/ports.ts'
import { isReachTest, reachTestResponse } from '../../../base/core/reach-test.ts'
import type { ClientAuthentication } from '../../../cluster/trust/client-check.ts'
import { forNewNode } from '../http/boot-failure.ts'
import { bootHeaders, parseBootRequest } from '../http/boot-request.ts'
import { ClientResponse } from '../http/client-response.ts'
import { askAgain, type OciFailure } from '../http/oci-error.ts'
import { parseRequest, type RegistryRequest, requestedContent, requestIdOf } from '../http/request.ts'
import { snapshotterRequestOf } from '../http/snapshotter.ts'
import { formatUploadLoad, uploadLoadHeader } from '../transfer/plan/upload-load.ts'
import { abortReason, Exchange, sendFailure, unavailable } from './exchange.ts'
import { peerNames } from './reasons.ts'
import { serveBlob } from './serve-blob.ts'
import { serveList } from './serve-list.ts'
import { serveManifest } from './serve-manifest.ts'
import { serveChunkMap } from './serve-map.ts'
import type { RegistryServices } from './services.ts'

const maxReportedPathLength = 300
/** The limit on running requests in one progress report. The oldest come first. */
const maxReportedRequests = 256

interface ActiveRequest {
  readonly exchange: Exchange | undefined
  readonly report: () => RequestReport
  /** Assigned at the first progress report. Most requests finish before that. */
  key: string | undefined
}

/** A parsed request, which has either an exchange or a refusal. */
interface ReceivedRequest {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly client: ClientAuthentication
  readonly from: ClientKind
  readonly startedMs: number
  readonly out: ClientResponse
  readonly exchange: Exchange | undefined
  readonly content: ContentRequest | undefined
  readonly refusal: OciFailure | undefined
}

/** Routes a worker's requests and reports each one when it ends. */
export class RegistryHandler {
  readonly #services: RegistryServices
  readonly #log: Logger
  readonly #active = new Map<ClientResponse, ActiveRequest>()
  #lastKey = 0
  #onIdle: (() => void) | undefined
  #stopping = false

  constructor(services: RegistryServices, log: Logger) {
    this.#services = services
    this.#log = log
  }

  /** The number of running requests. */
  get inFlight(): number {
    return this.#active.size
  }

  /** Returns the current progress of the running requests. */
  running(): RequestReport[] {
    return [...this.#active.values()].slice(0, maxReportedRequests).map((active) => {
      active.key ??= `${threadId}-${++this.#lastKey}`
      const sourcePeers = peerNames(active.exchange?.attempts ?? [])
      return {
        ...active.report(),
        ...(sourcePeers.length === 0 ? {} : { source: 'peer', peers: sourcePeers }),
      }
    })
  }

  /** Never rejects. */
  async handle(
    request: IncomingMessage,
    response: ServerResponse,
    client: ClientAuthentication,
    admit?: Exchange['admit'],
  ): Promise<void> {
    const { method = '', url = '' } = request
    const token = client.ok && !client.isAnonymous && !client.boot ? tokenFor(method, url) : undefined
    // The server discards every request's body.
    if (token !== undefined)
      return void response
        .setHeader('content-type', 'application/json')
        .end(JSON.stringify({ access_token: token }))
    if (client.ok && !client.boot && isReachTest(url))
      return void response.writeHead(reachTestResponse.status, reachTestResponse.phrase).end()
    const startedMs = this.#services.now()
    const out = new ClientResponse(response, this.#services.limits.clientTimeoutMs, (event) =>
      this.#services.metrics.count('starling_parked_slots_total', { direction: 'upload', event }),
    )
    const connected = kindOfConnection(client)
    const { role, readsPrivate, seesReasons } = rightsOf({ from: connected })
    const headers = role === 'new-node' ? bootHeaders(request.headers) : request.headers
    const parsed =
      role === 'new-node'
        ? parseBootRequest(method, url, headers, connected)
        : parseRequest(method, url, headers, !readsPrivate)
    const isLoopback = client.ok && client.isLoopback === true
    const exchange =
      client.ok && 'value' in parsed
        ? new Exchange(parsed.value, headers, out, this.#services.memory)
        : undefined
    let refusal: OciFailure | undefined
    if (!client.ok) refusal = refusedClient(client.reason)
    else if ('failure' in parsed) refusal = parsed.failure
    else if (isLoopback && exchange?.rights.role === 'peer')
      refusal = refusedClient('a loopback certificate is no peer')
    const content = 'value' in parsed ? requestedContent(parsed.value) : undefined
    const from = exchange?.request.from ?? connected
    this.#reportAtEnd({ request, response, client, from, startedMs, out, exchange, content, refusal })
    if (refusal !== undefined || exchange === undefined) {
      const failure = refusal ?? refusedClient('')
      const asked = 'value' in parsed ? parsed.value : undefined
      const shown = seesReasons ? failure : forNewNode(failure, asked, headers['user-agent'])
      sendFailure(out, shown, method === 'HEAD', !seesReasons)
      return
    }
    exchange.admit = admit
    if (this.#stopping) response.setHeader('connection', 'close')
    if (!this.#takeUploadSlot(exchange, client)) return
    this.#declareUploadLoad(exchange, response, client)
    try {
      await this.#route(exchange, exchange.request)
    } catch (error) {
      this.#failed(exchange, error)
    }
  }

  /** Tracks the request until its response closes, and then reports it. */
  #reportAtEnd(received: ReceivedRequest): void {
    const { request, response, client, from, startedMs, out, exchange, content, refusal } = received
    const id = rightsOf(received).seesReasons ? requestIdOf(request.headers) : undefined
    const startedAtMs = Date.now()
    const report = (): RequestReport => ({
      method: (request.method ?? '').slice(0, 20),
      path: (request.url ?? '').slice(0, maxReportedPathLength),
      content,
      registry: exchange?.registry,
      status: out.status,
      source: exchange?.source ?? 'none',
      reason: exchange?.reason.text ?? refusal?.message ?? '',
      reasonCode: exchange?.reason.code ?? refusal?.reason ?? 'pending',
      peers: exchange?.peers ?? [],
      bytes: out.sentBytes,
      startedAtMs,
      durationMs: this.#services.now() - startedMs,
      incomplete: out.headSent && !response.writableFinished && !out.hasLeft,
      from,
      ...(exchange?.local === undefined ? {} : { local: exchange.local }),
      ...(exchange && snapshotterRequestOf(exchange.request, exchange.headers) && { lazy: true }),
      ...(exchange?.request.entry === 'second' && { afterRegistry: true }),
      ...(exchange?.request.entry === 'first' && { beforeRegistry: true }),
      ...(exchange && exchange.offset > 0 && { offset: exchange.offset }),
      client: client.ok ? client.bearer.name : undefined,
      ...(id === undefined ? {} : { id, shares: exchange?.shares ?? [] }),
      ...(out.expectedBytes === 0 ? {} : { sizeBytes: out.expectedBytes }),
      ...(active.key === undefined ? {} : { running: active.key }),
    })
    const active: ActiveRequest = { exchange, report, key: undefined }
    this.#active.set(out, active)
    response.once('close', () => {
      this.#active.delete(out)
      if (out.isAbandoned) exchange?.endedEarly(abortReason(out.signal))
      if (this.#active.size === 0) this.#onIdle?.()
      if (!exchange?.isChallenged) this.#services.control.requested(report())
    })
  }

  /** Reserves an upload slot for a peer's blob request. Returns false after responding that none is free. */
  #takeUploadSlot(exchange: Exchange, client: ClientAuthentication): boolean {
    const { out, request, rights } = exchange
    if (rights.role !== 'peer' || request.head || request.route.kind !== 'blob') return true
    const name = client.ok ? (client.bearer.name ?? '') : ''
    const slot = this.#services.uploads.take(name)
    if (slot === undefined) {
      exchange.fail(tooBusy)
      return false
    }
    out.slot = slot
    out.pace = (bytes) => this.#services.uploads.delayMs(name, bytes, this.#services.now())
    return true
  }

  /** Lets a peer tell a busy or rate-limited holder from one with a bad link. */
  #declareUploadLoad(
    { request, rights }: Exchange,
    response: ServerResponse,
    client: ClientAuthentication,
  ): void {
    if (!client.ok || rights.role !== 'peer' || request.route.kind !== 'blob') return
    const { uploads, limits } = this.#services
    const load = uploads.loadWith(client.bearer.name ?? '')
    response.setHeader(uploadLoadHeader, formatUploadLoad(load, limits.transfer.upload))
  }

  /** Resolves when no request is left. */
  idle(): Promise<void> {
    if (this.#active.size === 0) return Promise.resolve()
    return new Promise((resolve) => {
      this.#onIdle = resolve
    })
  }

  /** Makes later responses close their connections. */
  beginStop(): void {
    this.#stopping = true
  }

  /** Aborts all running responses. */
  abortRequests(): void {
    for (const out of this.#active.keys()) out.shutDown()
  }

  async #route(exchange: Exchange, { route }: RegistryRequest): Promise<void> {
    switch (route.kind) {
      case 'base':
        if (exchange.headers[mirrorOnlyHeader] !== undefined) return exchange.fail(noLogin)
        exchange.source = 'memory'
        exchange.reason = { code: 'metadata', text: 'the registry API is here' }
        exchange.json({})
        return
      case 'catalog':
        return serveList(exchange, this.#services, undefined, route.page)
      case 'tags':
        return serveList(exchange, this.#services, route.name, route.page)
      case 'manifest':
        return serveManifest(exchange, this.#services, route)
      case 'chunk-map':
        return serveChunkMap(exchange, this.#services, route.name, route.digest)
      case 'blob':
        return serveBlob(exchange, this.#services, route.name, route.digest)
    }
  }

  #failed(exchange: Exchange, error: unknown): void {
    const message = describeError(error)
    this.#log.error({ error: message, path: exchange.request.route.kind }, 'a request failed')
    if (exchange.out.headSent) exchange.out.finish()
    else exchange.fail(unavailable({ code: 'internal', text: message }))
  }
}

const tooBusy: OciFailure = {
  ...askAgain,
  reason: 'busy',
  message: 'this node has reached its limit of concurrent uploads',
}

/** A client that logs in tries its next host after this response. */
const noLogin: OciFailure = {
  status: 404,
  code: 'UNSUPPORTED',
  reason: 'metadata',
  message: 'a mirror cannot verify credentials; log in at the registry',
}

/** On the members' listener, a request's headers may then replace the role. */
function kindOfConnection(client: ClientAuthentication): ClientKind {
  if (!client.ok) return clientKind(client.isBoot ? 'new-node' : 'containerd', true)
  return client.boot
    ? clientKind('new-node', client.boot === 'public')
    : clientKind('containerd', client.isAnonymous === true)
}

function refusedClient(reason: string): OciFailure {
  return { status: 403, code: 'DENIED', reason: 'denied', message: reason, headers: { connection: 'close' } }
}
