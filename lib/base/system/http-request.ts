import type { IncomingMessage, OutgoingHttpHeaders } from 'node:http'
import type { RequestOptions } from 'node:https'
import type { Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { request as plainRequest } from './http.ts'
import { TimeoutError } from './within.ts'

/** A URL uses its own protocol, a Unix socket uses HTTP, and a host and port use HTTPS. */
export type HttpTarget =
  | URL
  | { readonly socketPath: string; readonly path: string }
  | { readonly host: string; readonly port: string | number; readonly path: string }

/** Every request needs a limit. `signal` also aborts the response body, while `headTimeoutMs` covers only the headers. */
type Limit =
  | { readonly signal: AbortSignal; readonly headTimeoutMs?: number }
  | { readonly signal?: AbortSignal | undefined; readonly headTimeoutMs: number }

export type HttpRequestOptions = Omit<RequestOptions, 'signal'> &
  Limit & {
    readonly body?: string | undefined
    /** Receives the request's connection, which may be a reused one, or still connecting. */
    readonly onSocket?: (socket: Socket) => void
    /** Returns headers that are bound to the TLS session. Nothing is sent before the server is verified. */
    readonly sessionHeaders?: ((socket: TLSSocket) => Record<string, string>) | undefined
  }

/**
 * Sends one request, and resolves when the response headers arrive. The caller must read or destroy the response.
 * @throws the system or TLS error of the connection, ABORT_ERR, or TimeoutError after `headTimeoutMs`
 */
export function httpRequest(target: HttpTarget, options: HttpRequestOptions): Promise<IncomingMessage> {
  const { body, headTimeoutMs, onSocket, sessionHeaders, ...rest } = options
  const isPlain = target instanceof URL ? target.protocol === 'http:' : 'socketPath' in target
  // Commands that use only the ops socket do not pay for loading TLS.
  const request = isPlain ? plainRequest : process.getBuiltinModule('node:https').request
  let timer: NodeJS.Timeout | undefined
  return new Promise<IncomingMessage>((resolve, reject) => {
    const outgoing = target instanceof URL ? request(target, rest) : request({ ...rest, ...target })
    // An aborted request also reports its error here, after the response.
    outgoing.on('error', reject).once('response', resolve)
    if (onSocket !== undefined) outgoing.once('socket', onSocket)
    if (headTimeoutMs !== undefined) {
      timer = setTimeout(() => {
        // A request that is still waiting for a socket would report its destruction only later.
        reject(new TimeoutError(`no response within ${headTimeoutMs / 1000} s`))
        outgoing.destroy()
      }, headTimeoutMs)
    }
    if (sessionHeaders === undefined) return void outgoing.end(body)
    outgoing.once('socket', (socket: TLSSocket) => {
      const send = () => outgoing.setHeaders(new Map(Object.entries(sessionHeaders(socket)))).end(body)
      // A reused connection does not emit `secureConnect` again.
      if (socket.authorized) send()
      else socket.once('secureConnect', send)
    })
  }).finally(() => clearTimeout(timer))
}

/** Returns the headers and body of a JSON request, or nothing if there is no document. */
export function jsonBody(document: object | undefined): { headers?: OutgoingHttpHeaders; body?: string } {
  if (document === undefined) return {}
  return { headers: { 'content-type': 'application/json' }, body: JSON.stringify(document) }
}
