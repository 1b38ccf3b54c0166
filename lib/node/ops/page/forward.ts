import { randomBytes, timingSafeEqual } from 'node:crypto'
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { ConnectionSlots } from '../../../base/core/connection-slots.ts'
import { systemClock } from '../../../base/system/clock.ts'
import { limitConnections } from '../../../base/system/connection-guard.ts'
import { closeServer, createServer, request } from '../../../base/system/http.ts'
import { listenOnTcp } from '../tls-listener.ts'
import { pageHeaders } from './serve.ts'

const secretSizeBytes = 32
const maxConnections = 32
const localHost = /^(?:127\.0\.0\.1|localhost|\[::1\])(?::\d{1,5})?$/i
/** Request headers forwarded to the ops API. Cookies are never forwarded. */
const forwardedHeaders = ['accept', 'last-event-id'] as const
/** Hop-by-hop headers (RFC 9110, section 7.6.1). */
const hopByHopHeaders = new Set(['connection', 'keep-alive', 'transfer-encoding'])

export interface Forwarder {
  readonly port: number
  /** The dashboard URL, including a single-use token. */
  readonly url: string
  stop(): Promise<void>
}

/**
 * Serves the dashboard on a loopback port by proxying GET and HEAD to the ops socket. A single-use token, exchanged for
 * a session cookie, keeps out other local users and websites. The Host check prevents DNS rebinding.
 * @param port 0 selects a free port
 * @throws StarlingError PORT_IN_USE, OPS_SOCKET_FAILED
 */
export async function forwardPage(socketPath: string, port: number): Promise<Forwarder> {
  const secret = () => randomBytes(secretSizeBytes).toString('base64url')
  const session = secret()
  let token: string | undefined = secret()
  // Cookies are not scoped by port, so each dashboard on a host needs its own cookie name.
  const cookie = `starling-${randomBytes(4).toString('hex')}`

  function handle(incoming: IncomingMessage, response: ServerResponse) {
    const { method, headers, url = '' } = incoming
    if (method !== 'GET' && method !== 'HEAD') {
      response.setHeader('allow', 'GET, HEAD')
      return sendMessage(incoming, response, 405, 'The dashboard is read-only.')
    }
    if (!localHost.test(headers.host ?? '') || !url.startsWith('/')) {
      return sendMessage(
        incoming,
        response,
        403,
        `This host name is not allowed. Open the dashboard at http://127.0.0.1:${port}.`,
      )
    }
    // Browsers request the favicon automatically, even for error pages.
    if (url === '/favicon.ico') return response.writeHead(204).end()
    const cookies = (headers.cookie ?? '').split(/;\s*/)
    const isKnown = cookies.some((pair) => isSame(pair, `${cookie}=${session}`))
    const given = new URLSearchParams(url.split('?', 2)[1] ?? '').get('token')
    if (given !== null && (isKnown || (token !== undefined && isSame(given, token)))) {
      // A HEAD request, such as a link preview, must not consume the token.
      if (method === 'GET' && !isKnown) {
        token = undefined
        response.setHeader('set-cookie', `${cookie}=${session}; Path=/; HttpOnly; SameSite=Strict`)
      }
      // An HTTP redirect would not work: after a cross-site navigation, the browser withholds the SameSite cookie.
      response.setHeader('refresh', '0; url=/')
      return sendMessage(incoming, response, 200, 'Opening the dashboard…')
    }
    if (isKnown) return forward(socketPath, incoming, response)
    const why =
      given === null
        ? 'The dashboard requires a token.'
        : 'This single-use URL is invalid or has already been used.'
    sendMessage(incoming, response, 403, `${why} Restart starling dashboard and open the URL that it prints.`)
  }

  const server = createServer(
    { maxHeaderSize: 16_384, headersTimeout: 5000, requestTimeout: 10_000, keepAliveTimeout: 5000 },
    handle,
  )
  limitConnections(server, new ConnectionSlots(maxConnections, systemClock))
  await listenOnTcp(server, { host: '127.0.0.1', port }, '--port')
  port = (server.address() as AddressInfo).port
  return {
    port,
    url: `http://127.0.0.1:${port}/?token=${token}`,
    stop: () => closeServer(server),
  }
}

function isSame(given: string, expected: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(expected)]
  return a.length === b.length && timingSafeEqual(a, b)
}

/** Sends a short message, as JSON for API requests and as HTML otherwise. */
function sendMessage(
  incoming: IncomingMessage,
  response: ServerResponse,
  status: number,
  sentence: string,
): void {
  const isApiRequest = incoming.url?.startsWith('/api/') === true
  const type = isApiRequest ? 'application/json' : 'text/html; charset=utf-8'
  const body = isApiRequest
    ? JSON.stringify({ error: { code: status === 502 ? 'OPS_UNAVAILABLE' : 'USAGE', message: sentence } })
    : `<!doctype html><html lang="en"><meta name="viewport" content="width=device-width"><title>Starling</title><p>${sentence}</p></html>\n`
  response.writeHead(status, { ...pageHeaders, 'cache-control': 'no-store', 'content-type': type }).end(body)
}

function forward(socketPath: string, incoming: IncomingMessage, response: ServerResponse): void {
  const { method, url, headers } = incoming
  const kept = Object.fromEntries(
    forwardedHeaders.flatMap((name) => (headers[name] === undefined ? [] : [[name, headers[name]]])),
  )
  const outgoing = request(
    { socketPath, method, path: url, agent: false, headers: { host: 'node', ...kept } },
    (answer) => {
      for (const [name, value] of Object.entries({
        ...answer.headers,
        'x-content-type-options': 'nosniff',
      })) {
        if (value !== undefined && !hopByHopHeaders.has(name)) response.setHeader(name, value)
      }
      response.writeHead(answer.statusCode ?? 502)
      // Flush now, so that the browser sees an idle event stream as open.
      response.flushHeaders()
      answer.once('error', () => response.destroy())
      answer.pipe(response)
    },
  )
  outgoing.once('error', () => {
    if (response.headersSent) response.destroy()
    else
      sendMessage(
        incoming,
        response,
        502,
        'The node is not responding. Check that Starling is running on this host.',
      )
  })
  // Release the ops socket connection when the response completes or the client disconnects.
  response.once('close', () => outgoing.destroy())
  outgoing.end()
}
