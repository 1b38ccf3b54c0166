import { readFile } from 'node:fs/promises'
import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http'
import { readAtMost } from '../core/bounded.ts'
import { systemErrorCode } from '../core/errors.ts'
import { httpRequest } from '../system/http-request.ts'
import { version } from '../system/version.ts'
import { proxyFor } from './proxy-for.ts'
import { agentFor, challengeParameter } from './upstream-probe.ts'

/** Containerd's limit. */
const maxRedirects = 9
/** A gateway and the registry behind it may each require a token. */
const maxTokens = 2
const maxTokenResponseSizeBytes = 64 * 2 ** 10
const unknownIssuer = /^(?:UNABLE_TO_(?:GET_ISSUER|VERIFY_LEAF)|SELF_SIGNED_CERT_IN_CHAIN)/

/** An upstream host from containerd's configuration. */
export interface AskedHost {
  /** The root of its API, `https://registry.example.com/v2`. */
  readonly url: string
  /** CA files to trust in addition to those of Node.js. */
  readonly ca?: readonly string[] | undefined
  readonly skipVerify?: boolean | undefined
  /** The registry that this host mirrors, sent as `?ns=`. */
  readonly namespace?: string | undefined
  /** Returns this host's name for a repository, if it has rewrites. */
  readonly rewrite?: ((repository: string) => string) | undefined
}

interface AnonymousRequest {
  /** Undefined for a request outside any repository. */
  readonly repository?: string | undefined
  readonly method: 'GET' | 'HEAD'
  /** Relative to the repository, such as `blobs/sha256:…`. */
  readonly path: string
  readonly headers?: OutgoingHttpHeaders
  /** Limits all requests, and the reading of the response body. */
  readonly signal: AbortSignal
  /** Called with each URL of the resource before it is requested. Token requests are not reported. */
  readonly onRequest?: (url: URL) => void
}

type Send = (url: URL, method: 'GET' | 'HEAD', headers: OutgoingHttpHeaders) => Promise<IncomingMessage>

/**
 * Sends a request as containerd does without credentials: through the proxy of the environment, following redirects, and with an
 * anonymous token if a host requires one (RFC 6750 §3). A token is sent only to the origin that required it. A request outside a
 * repository fetches no token.
 *
 * @returns the final response, which the caller must read or destroy. It is a redirect after a loop or a downgrade to HTTP, a 401 if
 *   no token was issued, and the token service's own response if that is 429 or 5xx.
 * @throws the system error of a failed connection, or ABORT_ERR
 */
export async function requestAnonymously(
  host: AskedHost,
  request: AnonymousRequest,
): Promise<IncomingMessage> {
  const { method, path, headers = {}, signal, onRequest } = request
  const repository = request.repository && (host.rewrite?.(request.repository) ?? request.repository)
  const url = new URL(host.url)
  url.pathname = [url.pathname.replace(/\/+$/, ''), ...(repository ? [repository] : []), path].join('/')
  if (repository && host.namespace !== undefined) url.searchParams.set('ns', host.namespace)
  const send = await senderFor(host, signal)
  const tokens = new Map<string, string>()
  for (;;) {
    const { response, at } = await followRedirects(url, (target) => {
      const token = tokens.get(target.origin)
      onRequest?.(target)
      return send(target, method, { ...headers, ...(token && { authorization: `Bearer ${token}` }) })
    })
    if (response.statusCode !== 401 || !repository || tokens.has(at.origin) || tokens.size === maxTokens)
      return response
    const service = tokenUrl(response.headers['www-authenticate'] ?? '', at, repository)
    if (service === undefined) return response
    response.resume()
    const issued = await followRedirects(service, (target) =>
      send(target, 'GET', { accept: 'application/json' }),
    )
    const { statusCode = 0 } = issued.response
    if (statusCode === 429 || statusCode >= 500) return issued.response
    const token = await readToken(issued.response)
    if (token === undefined) return response
    tokens.set(at.origin, token)
  }
}

async function followRedirects(url: URL, get: (url: URL) => Promise<IncomingMessage>) {
  for (let at = url, redirects = 0; ; redirects++) {
    const response = await get(at)
    const { statusCode = 0, headers } = response
    const isRedirect = statusCode >= 300 && statusCode < 400 && redirects < maxRedirects
    const next = isRedirect && headers.location !== undefined ? URL.parse(headers.location, at.href) : null
    if (next === null || !isSafeStep(at, next)) return { response, at }
    response.destroy()
    at = next
  }
}

/** Excludes other protocols, and a downgrade from HTTPS to HTTP. */
function isSafeStep(from: URL, to: URL): boolean {
  return to.protocol === 'https:' || to.protocol === from.protocol
}

function tokenUrl(challenges: string, asked: URL, repository: string): URL | undefined {
  // A gateway may put a challenge of its own first.
  const [challenge = ''] = /(?:^|,)\s*bearer .*/i.exec(challenges) ?? []
  const realm = URL.parse(challengeParameter(challenge, 'realm'))
  if (realm === null || !isSafeStep(asked, realm)) return undefined
  const service = challengeParameter(challenge, 'service')
  if (service !== '') realm.searchParams.set('service', service)
  const scopes = [...challengeParameter(challenge, 'scope').split(' '), `repository:${repository}:pull`]
  for (const scope of new Set(scopes)) if (scope !== '') realm.searchParams.append('scope', scope)
  return realm
}

/** Returns undefined for a refusal, a login page or any other response without a token. */
async function readToken(response: IncomingMessage): Promise<string | undefined> {
  if (response.statusCode !== 200) return void response.destroy()
  const body = await readAtMost(response, maxTokenResponseSizeBytes)
  try {
    const document = JSON.parse(body?.toString() ?? '') as Record<string, unknown>
    const token = document.access_token || document.token
    return typeof token === 'string' && /^[\x21-\x7e]+$/.test(token) ? token : undefined
  } catch {
    return undefined
  }
}

/** Each request has its own connection, which closes with the response. */
async function senderFor(host: AskedHost, signal: AbortSignal): Promise<Send> {
  const ca = await Promise.all((host.ca ?? []).map((file) => readFile(file, 'utf8').catch(() => '')))
  const common = { rejectUnauthorized: host.skipVerify !== true, signal }

  async function send(...[url, method, headers, tls]: [...Parameters<Send>, { ca?: string[] }]) {
    const agent = await agentFor(url, proxyFor(url, process.env))
    const all = { 'user-agent': `starling/${version}`, ...headers }
    try {
      const response = await httpRequest(url, { ...common, ...tls, method, agent, headers: all })
      return response.once('close', () => agent.destroy())
    } catch (error) {
      agent.destroy()
      throw error
    }
  }

  if (ca.length === 0) return (...request) => send(...request, {})
  // `ca` replaces the CAs of Node.js, and parsing both sets for every connection would block the event loop.
  return (...request) =>
    send(...request, { ca }).catch((error: unknown) => {
      if (unknownIssuer.test(systemErrorCode(error) ?? '')) return send(...request, {})
      throw error
    })
}
