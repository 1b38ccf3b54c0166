import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { readAtMost } from '../../base/core/bounded.ts'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { httpRequest, jsonBody } from '../../base/system/http-request.ts'
import { TimeoutError } from '../../base/system/within.ts'

const defaultTimeoutMs = 10_000
const maxResponseSizeBytes = 64 * 1024 * 1024

const reasons: Readonly<Record<string, readonly [why: string, hint: string]>> = {
  ENOENT: [
    'the socket does not exist',
    'is starling agent running? On Kubernetes, use the plugin: kubectl starling COMMAND',
  ],
  ECONNREFUSED: ['no process is listening on the socket', 'is starling agent running?'],
  ENOTSOCK: ['the path is not a socket', 'specify the ops socket with --socket'],
  EACCES: ['permission denied', 'run as root or as the user that runs the node'],
  ECONNRESET: ['the node reset the connection', 'check its log'],
  ENOTDIR: ['a path component is not a directory', 'specify the ops socket with --socket'],
}

export interface OpsResponse {
  readonly status: number
  readonly headers: IncomingHttpHeaders
  readonly body: string
}

export function unavailable(socket: string, why: string, hint: string, cause?: unknown): StarlingError {
  return new StarlingError('OPS_UNAVAILABLE', `cannot reach the node at ${socket}: ${why}`, { hint, cause })
}

/** Converts a transport error into a user-facing error with a hint. */
function failureOf(socket: string, error: unknown, timeoutMs = defaultTimeoutMs): StarlingError {
  if (error instanceof TimeoutError || (error instanceof Error && error.name === 'AbortError')) {
    return unavailable(socket, `no response within ${timeoutMs / 1000}s`, 'check its log')
  }
  const code = systemErrorCode(error) ?? ''
  const [why, hint] = reasons[code] ?? [code === '' ? String(error) : code, "check the node's log"]
  return unavailable(socket, why, hint, error)
}

export interface RequestOptions {
  /** If set, the request is a POST with this JSON body. */
  readonly body?: object | undefined
  readonly timeoutMs?: number | undefined
}

/**
 * Sends a request on a new connection and resolves when the response headers arrive. The timeout covers only the
 * headers, while `signal` also aborts the body.
 * @throws StarlingError OPS_UNAVAILABLE
 */
export function openResponse(
  socket: string,
  path: string,
  {
    body,
    timeoutMs = defaultTimeoutMs,
    signal,
  }: RequestOptions & { readonly signal?: AbortSignal | undefined } = {},
): Promise<IncomingMessage> {
  const method = body === undefined ? 'GET' : 'POST'
  const options = { ...jsonBody(body), method, agent: false, signal, headTimeoutMs: timeoutMs }
  return httpRequest({ socketPath: socket, path }, options).catch((error: unknown) => {
    throw failureOf(socket, error, timeoutMs)
  })
}

/**
 * Buffers a response of up to 64 MiB.
 * @throws StarlingError OPS_UNAVAILABLE
 */
export async function readBody(
  socket: string,
  incoming: IncomingMessage,
  timeoutMs?: number,
): Promise<OpsResponse> {
  const bytes = await readAtMost(incoming, maxResponseSizeBytes).catch((error: unknown) => {
    throw failureOf(socket, error, timeoutMs)
  })
  if (bytes === undefined)
    throw unavailable(
      socket,
      'the response is larger than 64 MiB',
      "check that this is Starling's ops socket",
    )
  return { status: incoming.statusCode ?? 0, headers: incoming.headers, body: bytes.toString() }
}

/**
 * Sends a request and reads the entire response within the timeout.
 * @throws StarlingError OPS_UNAVAILABLE
 */
export async function sendRequest(
  socket: string,
  path: string,
  options: RequestOptions = {},
): Promise<OpsResponse> {
  const { timeoutMs = defaultTimeoutMs } = options
  const signal = AbortSignal.timeout(timeoutMs)
  return readBody(socket, await openResponse(socket, path, { ...options, signal }), timeoutMs)
}
