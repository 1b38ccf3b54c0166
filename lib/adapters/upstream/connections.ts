import dns from 'node:dns'
import type {
  Agent,
  ClientRequest,
  IncomingHttpHeaders,
  IncomingMessage,
  OutgoingHttpHeaders,
} from 'node:http'
import { Agent as HttpsAgent, type RequestOptions, request as tlsRequest } from 'node:https'
import { isIP, type LookupFunction } from 'node:net'
import type { SecureContext } from 'node:tls'
import { readAtMost } from '../../base/core/bounded.ts'
import { diversionProblem } from '../../base/core/diversion.ts'
import { connectionProblem, systemErrorCode } from '../../base/core/errors.ts'
import { withProxyHint } from '../../base/core/proxy-hint.ts'
import { Agent as HttpAgent, request as plainRequest } from '../../base/system/http.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import { version } from '../../base/system/version.ts'
import { TimeoutError } from '../../base/system/within.ts'
import { classOf, type DestinationPolicy } from './destination-policy.ts'
import { proxyFor } from './proxy-for.ts'

/** Allows for one retransmitted SYN. */
const connectTimeoutMs = 3_000
/** On a slow link, a step may take this multiple of the slowest earlier step. */
const stepMargin = 4
/** Containerd's timeout for response headers. */
export const maxStepTimeoutMs = 30_000
const tunnelGraceMs = 1_000
/** The codes of OpenSSL's certificate verification. An alert is the server's complaint about the client instead. */
export const certificateError =
  /^(?!.*ALERT).*CERT|^UNABLE_TO_|^INVALID_(?:CA|PURPOSE)$|^PATH_LENGTH_|^UNSPECIFIED$/
const agentOptions = {
  keepAlive: true,
  /** Closes an idle connection before the kubelet's second retry, because a reused connection hides a DNS outage. */
  timeout: 15_000,
  maxFreeSockets: 2,
  /** Node.js abandons an address after this time. Its default is shorter than an intercontinental round trip. */
  autoSelectFamilyAttemptTimeout: 1_000,
}

/**
 * `unreachable`: containerd would fail too, and try its next host. `unresponsive`: the host accepted the connection, and containerd
 * would wait longer. `tls`: the host is up, but containerd may have a CA or a client certificate that Starling lacks.
 * `proxy`: Starling's proxy is unreachable or denies the request. `diverted`: the host is up, but leads to a destination that the
 * policy forbids, which containerd may still follow.
 */
export type FailureKind = 'unreachable' | 'unresponsive' | 'tls' | 'proxy' | 'diverted'

/** A request without a response. The message names the host or the proxy, and the cause. */
export class RequestFailure extends Error {
  readonly kind: FailureKind
  /** The system error code, `timeout` or `destination policy`. */
  readonly code: string

  constructor(kind: FailureKind, code: string, message: string) {
    super(message)
    this.kind = kind
    this.code = code
  }
}

/** Reads the body of a 200 or 206 response in place of buffering it. It must limit its own duration. */
export type BodyConsumer = (body: IncomingMessage) => Promise<void>

export interface HttpRequest {
  readonly method: 'GET' | 'HEAD'
  readonly headers: OutgoingHttpHeaders
  readonly policy: DestinationPolicy
  readonly tls: Pick<RequestOptions, 'ca' | 'allowPartialTrustChain' | 'rejectUnauthorized'> & {
    secureContext?: SecureContext
  }
  /** The minimum timeout of each step: the DNS lookup, the TLS handshake and the response. */
  readonly stepTimeoutMs: number
  readonly maxBodySizeBytes: number
  readonly consume?: BodyConsumer | undefined
  /** Called when the host has accepted a new connection. */
  readonly onConnect?: (() => void) | undefined
  /** No pull waits for the response. */
  readonly isBackground?: boolean | undefined
}

export interface HttpResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  /** Undefined if it exceeds `maxBodySizeBytes`, or if the status is 429 or 5xx. */
  readonly body: Buffer | undefined
}

/** The last response after any redirects and challenges. */
export interface FinalResponse extends HttpResponse {
  readonly url: URL
  /** `failed`: the response is that of the token service. `passed`: the request had a token. */
  readonly login?: 'failed' | 'passed'
}

/** Sends requests over persistent connections, through the proxy that containerd would choose in this environment. */
export class UpstreamConnections {
  /** By protocol and proxy. An agent keeps its connections apart by host and TLS settings. */
  readonly #agents = new Map<string, Promise<Agent>>()
  readonly #closed = new AbortController()
  readonly #lookups = new TaskQueue()

  /** @throws RequestFailure */
  async send(url: URL, request: HttpRequest): Promise<HttpResponse> {
    const { method, headers, tls, policy } = request
    if (!policy.allowsScheme(url)) throw diversion(policy, url, 'no HTTPS')
    const proxy = proxyFor(url, process.env)
    // Node.js connects to an address without a lookup.
    if (proxy === undefined && classOf(url.hostname) !== undefined && !policy.allows(url, url.hostname))
      throw forbiddenAddress(policy, url, url.hostname)
    const key = `${url.protocol} ${proxy}`
    const agent = this.#agents.get(key) ?? createAgent(url, proxy)
    this.#agents.set(key, agent)
    const options = {
      ...tls,
      method,
      agent: await agent,
      signal: AbortSignal.any([this.#closed.signal]),
      // Destroying a request does not close a tunnel that is still being set up, which would keep a command from exiting.
      timeout: request.stepTimeoutMs + tunnelGraceMs,
      headers: { 'user-agent': `starling/${version}`, ...headers },
    }
    for (;;) {
      const resolve = request.isBackground ? this.#lookupInTurn(() => outgoing.destroyed) : systemLookup
      const outgoing: ClientRequest = (url.protocol === 'http:' ? plainRequest : tlsRequest)(url, {
        ...options,
        lookup: proxy === undefined ? screened(resolve, policy, url) : resolve,
      })
      if (proxy === undefined) screenSocket(outgoing, policy, url)
      try {
        return await complete(outgoing, request)
      } catch (error) {
        // The host may have just closed this idle connection. Each retry discards one idle connection, so the loop ends.
        const isDiverted = error instanceof RequestFailure
        if (
          outgoing.reusedSocket &&
          (isDiverted || /^(?:ECONNRESET|EPIPE)$/.test(systemErrorCode(error) ?? ''))
        )
          continue
        throw isDiverted ? error : failureOf(error as Error, url, proxy)
      }
    }
  }

  /** Node.js runs two DNS lookups at a time. If some names hang, background requests must leave one to the pulls from other registries. */
  #lookupInTurn(hasEnded: () => boolean): LookupFunction {
    return (hostname, options, callback) =>
      void this.#lookups.run(async () => {
        if (hasEnded()) return
        await new Promise((resolve) =>
          systemLookup(hostname, options, (...result) => resolve(callback(...result))),
        )
      })
  }

  /** Fails all running and later requests. */
  close(): void {
    this.#closed.abort()
    for (const agent of this.#agents.values()) void agent.then((created) => created.destroy())
  }
}

const systemLookup: LookupFunction = (...args) => dns.lookup(...args)

const diversion = ({ host }: DestinationPolicy, url: URL, why: string) =>
  new RequestFailure('diverted', 'destination policy', diversionProblem(host.host, url.origin, why))

const forbiddenAddress = (policy: DestinationPolicy, url: URL, address = '') =>
  diversion(policy, url, `a ${classOf(address)} address`)

/** Drops the forbidden addresses of a name, so that Node.js connects only to the others. */
function screened(resolve: LookupFunction, policy: DestinationPolicy, url: URL): LookupFunction {
  return (hostname, options, callback) =>
    resolve(hostname, options, (error, found, family) => {
      if (error) return callback(error, found)
      const all = typeof found === 'string' ? [{ address: found, family: family ?? 0 }] : found
      const allowed = all.filter(({ address }) => policy.allows(url, address))
      if (allowed.length === 0) return callback(forbiddenAddress(policy, url, all[0]?.address), found)
      callback(null, typeof found === 'string' ? found : allowed, family)
    })
}

/** An idle connection may have been opened under another policy. Node.js writes the request only after the event `socket`. */
function screenSocket(outgoing: ClientRequest, policy: DestinationPolicy, url: URL): void {
  outgoing.once('socket', ({ remoteAddress = '' }) => {
    if (outgoing.reusedSocket && !policy.allows(url, remoteAddress))
      outgoing.destroy(forbiddenAddress(policy, url, remoteAddress))
  })
  outgoing.once('response', ({ socket }) => policy.responded(url, socket.remoteAddress ?? ''))
}

/** Names a host in a message, with its proxy if it has one. */
export function routeTo(url: URL): string {
  const proxy = proxyFor(url, process.env)
  return proxy === undefined ? url.host : `${url.host} through the proxy ${proxy.host}`
}

class ConnectTimeoutError extends TimeoutError {}

/**
 * Sends the request and reads its response. Every step has its own timeout, which grows with the time that earlier steps took, so a
 * long round trip fails nothing while an unresponsive host is still noticed within seconds.
 */
async function complete(outgoing: ClientRequest, request: HttpRequest): Promise<HttpResponse> {
  const { promise: failed, reject } = Promise.withResolvers<never>()
  let timer: NodeJS.Timeout | undefined
  let stepStartedMs = performance.now()
  let slowestStepMs = 0
  let isConnected = false
  let isFinished = false
  const nextStep = (minTimeoutMs = request.stepTimeoutMs) => {
    if (isFinished) return
    slowestStepMs = Math.max(slowestStepMs, performance.now() - stepStartedMs)
    stepStartedMs = performance.now()
    clearTimeout(timer)
    const timeoutMs = Math.min(Math.max(minTimeoutMs, stepMargin * slowestStepMs), maxStepTimeoutMs)
    // `setImmediate` lets pending I/O run first, so that a busy event loop causes no timeout.
    const own = setTimeout(() => setImmediate(() => timer === own && expire()), timeoutMs)
    timer = own
  }
  const expire = () => reject(isConnected ? new TimeoutError() : new ConnectTimeoutError())
  const connected = () => {
    if (!isConnected && !outgoing.reusedSocket) request.onConnect?.()
    isConnected = true
    nextStep()
  }
  nextStep()
  outgoing.on('error', reject).once('socket', (socket) => {
    // A tunnel through a proxy, like a reused connection, is complete by now.
    if (!socket.connecting) return connected()
    // Without a DNS lookup, the attempt has begun already.
    if (isIP(outgoing.host) !== 0) nextStep(connectTimeoutMs)
    socket.once('connectionAttempt', () => nextStep(connectTimeoutMs)).once('connect', connected)
    socket.once('secureConnect', connected)
  })
  const read = async (response: IncomingMessage) => {
    const { statusCode: status = 0, headers } = response
    nextStep()
    // Closing the connection lets the next request reach another server behind the load balancer.
    if (status >= 500 || status === 429) return { status, headers, body: void response.socket.destroy() }
    if (request.consume !== undefined && (status === 200 || status === 206)) {
      clearTimeout(timer)
      return { status, headers, body: void (await request.consume(response)) }
    }
    return { status, headers, body: await readAtMost(response, request.maxBodySizeBytes) }
  }
  try {
    const response = new Promise<IncomingMessage>((resolve) => outgoing.once('response', resolve).end())
    return await Promise.race([response.then(read), failed])
  } catch (error) {
    outgoing.destroy()
    throw error
  } finally {
    isFinished = true
    clearTimeout(timer)
  }
}

function failureOf(error: Error, url: URL, proxy: URL | undefined): RequestFailure {
  if (error instanceof TimeoutError) {
    const kind = error instanceof ConnectTimeoutError ? 'unreachable' : 'unresponsive'
    return new RequestFailure(kind, 'timeout', `${routeTo(url)} does not respond`)
  }
  const code = systemErrorCode(error) ?? 'connection failed'
  const isProtocolError = /^(?:ERR_SSL_|EPROTO$)/.test(code)
  if (certificateError.test(code) || (isProtocolError && /alert/i.test(error.message))) {
    // EPROTO hides the alert, which tells a demand for a client certificate from other failures.
    const alert = code === 'EPROTO' ? /alert [a-z ]+/.exec(error.message)?.[0] : undefined
    const cause = alert?.trim().replaceAll(' ', '_').toUpperCase() ?? code
    return new RequestFailure('tls', cause, `the TLS handshake with ${url.host} failed (${cause})`)
  }
  if (isProtocolError) return new RequestFailure('unreachable', 'EPROTO', `${url.host} does not use TLS`)
  if (proxy === undefined)
    return new RequestFailure('unreachable', code, withProxyHint(`${url.host} ${connectionProblem(error)}`))
  const isRefused = code === 'ERR_PROXY_TUNNEL' && 'statusCode' in error
  const cause = isRefused ? `responded ${error.statusCode}` : connectionProblem(error)
  const kind = isRefused && Number(error.statusCode) >= 500 ? 'unreachable' : 'proxy'
  return new RequestFailure(kind, code, `the proxy ${proxy.host} ${cause}`)
}

async function createAgent(target: URL, proxy: URL | undefined): Promise<Agent> {
  if (proxy?.protocol.startsWith('socks')) {
    const { SocksProxyAgent } = await import('socks-proxy-agent')
    // The proxy resolves the host name, as it does for containerd.
    return new SocksProxyAgent(proxy.href.replace(/^socks5:/, 'socks5h:'), agentOptions)
  }
  const proxyEnv = proxy && { HTTP_PROXY: proxy.href, HTTPS_PROXY: proxy.href }
  const options = { ...agentOptions, ...(proxyEnv && { proxyEnv }) }
  return target.protocol === 'http:' ? new HttpAgent(options) : new HttpsAgent(options)
}
