import type { OutgoingHttpHeaders } from 'node:http'
import type { SecureContext } from 'node:tls'
import { ignoreErrors } from '../../base/core/errors.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { systemClock } from '../../base/system/clock.ts'
import { readHostCa } from '../../base/system/host-ca-files.ts'
import { outcomeOf } from './classify.ts'
import {
  type BodyConsumer,
  certificateError,
  type FinalResponse,
  type HttpRequest,
  type HttpResponse,
  RequestFailure,
  UpstreamConnections,
} from './connections.ts'
import { DestinationPolicy } from './destination-policy.ts'
import { MachineTrust } from './machine-trust.ts'
import { untrustedIssuer, withUnreadableCas } from './obstruction-advice.ts'
import { RateLimits } from './rate-limits.ts'

/** The same limit as containerd's. */
const maxRedirects = 9
/** A gateway and the registry behind it may each require a token. */
const maxTokensPerRequest = 2
const maxHosts = 1_024
const maxCachedTokens = 256
/** The shortest lifetime that the token specification allows. Longer use could hide that a repository became private. */
const tokenLifetimeMs = 60_000
const maxTokenResponseSizeBytes = 64 * 2 ** 10

export interface AnonymousRequest extends Pick<HttpRequest, 'onConnect' | 'isBackground'> {
  /** The repository's name at this host. Undefined for a request outside any repository, which fetches no token. */
  readonly repository?: string | undefined
  readonly method: 'GET' | 'HEAD'
  readonly headers?: OutgoingHttpHeaders
  readonly stepTimeoutMs: number
  /** A longer body is dropped, along with its connection. */
  readonly maxBodySizeBytes: number
  readonly consume?: BodyConsumer
  /** Ignores cached tokens, so that the request also tests the token server. */
  readonly needsNewToken?: boolean | undefined
  /** Called with each URL of the resource before it is requested. Token requests are not reported. */
  readonly onRequest?: (url: URL) => void
  /** Called with the status of each response, including redirects, challenges and tokens. */
  readonly onResponse?: ((status: number) => void) | undefined
}

export type AnonymousResponse = FinalResponse & {
  /** The token service's response to this challenge, if it has issued no token. */
  readonly denial?: HttpResponse
}

type Send = (
  url: URL,
  method: 'GET' | 'HEAD',
  headers: OutgoingHttpHeaders,
  maxBodySizeBytes: number,
  consume?: BodyConsumer,
) => Promise<HttpResponse>

/** Sends requests as containerd does without credentials, and keeps their connections and tokens for later requests. */
export class AnonymousSession {
  readonly limits: RateLimits
  readonly #connections = new UpstreamConnections()
  /** By origin and repository. */
  readonly #tokens = createLru<string, { readonly token: string; readonly untilMs: number }>(maxCachedTokens)
  /** By URL. */
  readonly #reached = createLru<string, true>(maxHosts)
  readonly #machineTrust = new MachineTrust()

  constructor(clock: Clock = systemClock) {
    this.limits = new RateLimits(clock)
  }

  /**
   * Follows redirects, and fetches an anonymous token if a host requires one (RFC 6750 §3). A token is sent only to the origin that
   * required it.
   *
   * @param policy that of an earlier request, if its response has named the URL
   * @returns the final response. It is a redirect after a loop, a 401 if no token was issued, and the token server's own
   *   response if that shows an outage.
   * @throws RequestFailure
   */
  async request(
    host: UpstreamHost,
    url: URL,
    request: AnonymousRequest,
    policy = new DestinationPolicy(host.url),
  ): Promise<AnonymousResponse> {
    const { repository, method, headers } = request
    const sender = await this.#senderFor(host, request, policy)
    const send: Send = async (...sent) => {
      const response = await sender(...sent)
      if (outcomeOf(response) !== 'outage') this.#reached.set(host.url, true)
      request.onResponse?.(response.status)
      return response
    }
    const issued = new Map<string, string>()
    const cached = (origin: string) => {
      const entry = request.needsNewToken ? undefined : this.#tokens.get(`${origin} ${repository}`)
      return entry !== undefined && performance.now() < entry.untilMs ? entry.token : undefined
    }
    for (;;) {
      const response = await followRedirects(url, async (target) => {
        const token = issued.get(target.origin) ?? cached(target.origin)
        request.onRequest?.(target)
        const next = await send(
          target,
          method,
          {
            ...headers,
            ...(token && { authorization: `Bearer ${token}` }),
          },
          request.maxBodySizeBytes,
          request.consume,
        )
        // Some registries reject an outdated token with 403, which starts no new challenge.
        if (next.status === 401 || next.status === 403) this.#tokens.delete(`${target.origin} ${repository}`)
        return next
      })
      const { origin } = response.url
      if (response.status !== 401 || !repository || issued.has(origin) || issued.size === maxTokensPerRequest)
        return issued.size > 0 || cached(origin) ? { ...response, login: 'passed' } : response
      const server = tokenUrl(response, repository)
      if (server === undefined) return response
      const untilMs = performance.now() + tokenLifetimeMs
      const grant = await followRedirects(server, (target) =>
        send(target, 'GET', { accept: 'application/json' }, maxTokenResponseSizeBytes),
      )
      if (outcomeOf(grant) === 'outage') return { ...grant, login: 'failed' }
      const token = tokenOf(grant)
      if (token === undefined) return { ...response, denial: grant }
      issued.set(origin, token)
      this.#tokens.set(`${origin} ${repository}`, { token, untilMs })
    }
  }

  hasReached({ url }: UpstreamHost): boolean {
    return this.#reached.has(url)
  }

  close(): void {
    this.#connections.close()
  }

  async #senderFor(
    host: UpstreamHost,
    { stepTimeoutMs, onConnect, isBackground }: AnonymousRequest,
    policy: DestinationPolicy,
  ): Promise<Send> {
    const ca = await Promise.all((host.ca ?? []).map((file) => readHostCa(file)))
    const unreadable = host.ca?.filter((_, index) => ca[index] === '') ?? []
    const sendWith = (
      trust: HttpRequest['tls'],
      ...[url, method, headers, maxBodySizeBytes, consume]: Parameters<Send>
    ) => {
      const tls = { ...trust, rejectUnauthorized: host.skipVerify !== true }
      const request = {
        method,
        headers,
        policy,
        stepTimeoutMs,
        tls,
        maxBodySizeBytes,
        consume,
        onConnect,
        isBackground,
      }
      return this.#connections.send(url, request)
    }
    // `ca` replaces the other CAs, and parsing both sets for every connection would block the event loop.
    const send: Send = (...request) =>
      sendWith(ca.length === 0 ? {} : { ca, allowPartialTrustChain: true }, ...request).catch(
        (error: unknown) => {
          if (!isCertificateFailure(error)) throw error
          const connect = (secureContext: SecureContext) => sendWith({ secureContext }, ...request)
          return this.#machineTrust.use(connect, isCertificateFailure).catch((last: unknown) => {
            if (!isCertificateFailure(last) || !untrustedIssuer.test(last.code)) throw last
            // The first attempt has found a fault that no further CA repairs.
            if (!untrustedIssuer.test(error.code)) throw error
            if (unreadable.length === 0) throw last
            throw new RequestFailure(last.kind, last.code, withUnreadableCas(last.message, unreadable))
          })
        },
      )
    if (host.triesTlsFirst !== true) return send
    return (url, ...rest) => {
      if (url.origin !== new URL(host.url).origin) return send(url, ...rest)
      return send(new URL(url.href.replace(/^http:/, 'https:')), ...rest).catch((error: unknown) => {
        if (error instanceof RequestFailure && allowsPlainHttp(error, url)) return send(url, ...rest)
        throw error
      })
    }
  }
}

function isCertificateFailure(error: unknown): error is RequestFailure {
  return error instanceof RequestFailure && certificateError.test(error.code)
}

/** HTTP follows HTTPS only if the port does not speak TLS, or if the two use different ports and 443 is closed. */
function allowsPlainHttp({ kind, code }: RequestFailure, url: URL): boolean {
  const isClosed = code === 'ECONNREFUSED' || code === 'timeout'
  return kind === 'unreachable' && (code === 'EPROTO' || (isClosed && url.port === ''))
}

/** @param path relative to the API root, such as `/team/app/manifests/1` */
export function contentUrl(host: UpstreamHost, path: string): URL {
  const url = new URL(host.url)
  url.pathname = url.pathname.replace(/\/*$/, '') + path
  if (host.namespace !== undefined) url.searchParams.set('ns', host.namespace)
  return url
}

async function followRedirects(
  url: URL,
  get: (url: URL) => Promise<HttpResponse>,
): Promise<AnonymousResponse> {
  for (let at = url, redirects = 0; ; redirects++) {
    const response = await get(at)
    const { status, headers } = response
    const isRedirect = status >= 300 && status < 400 && redirects < maxRedirects
    const next = isRedirect && headers.location !== undefined ? URL.parse(headers.location, at.href) : null
    if (!isWebUrl(next)) return { ...response, url: at }
    at = next
  }
}

const isWebUrl = (url: URL | null): url is URL => url?.protocol === 'https:' || url?.protocol === 'http:'

function bearerParameter({ headers }: HttpResponse, name: string): string {
  // A gateway may put a challenge of its own first.
  const [challenge = ''] = /(?:^|,)\s*bearer .*/i.exec(headers['www-authenticate'] ?? '') ?? []
  return new RegExp(`\\b${name}="([^"]*)"`, 'i').exec(challenge)?.[1] ?? ''
}

/** The URL that issues the token which a 401 asks for, or undefined if it has no usable Bearer challenge. */
export function tokenUrl(response: AnonymousResponse, repository?: string): URL | undefined {
  const parameter = (name: string) => bearerParameter(response, name)
  const realm = URL.parse(parameter('realm'))
  if (!isWebUrl(realm)) return undefined
  if (parameter('service') !== '') realm.searchParams.set('service', parameter('service'))
  const scopes =
    repository === undefined ? [] : [...parameter('scope').split(' '), `repository:${repository}:pull`]
  for (const scope of new Set(scopes)) if (scope !== '') realm.searchParams.append('scope', scope)
  return realm
}

/** Returns undefined for a refusal, a login page or any other response without a token. */
function tokenOf({ status, body }: HttpResponse): string | undefined {
  if (status !== 200) return undefined
  const document = ignoreErrors(() => JSON.parse(body?.toString() ?? ''))
  const token: unknown = document?.access_token || document?.token
  return typeof token === 'string' && /^[\x21-\x7e]+$/.test(token) ? token : undefined
}
