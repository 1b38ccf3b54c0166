import { readFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import { Agent } from 'node:https'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { gunzip } from 'node:zlib'
import { readAtMost } from '../../base/core/bounded.ts'
import { httpRequest } from '../../base/system/http-request.ts'
import { firstToConnect } from './first-to-connect.ts'

const requestTimeoutMs = 5_000
/** Applies before and after decompression. */
const maxResponseBytes = 16 * 2 ** 20
const maxMessageLength = 500
/** A caller with no more concurrent requests than this reuses its connections. */
export const maxIdleConnections = 16

/** All clients share their connections. TCP keepalive removes an idle one about 15 s after its server has vanished. */
const agent = new Agent({ keepAlive: true, keepAliveMsecs: 5_000, maxFreeSockets: maxIdleConnections })

export const serviceAccountDir = '/var/run/secrets/kubernetes.io/serviceaccount'

export interface ApiResponse {
  readonly status: number | undefined
  readonly text: string
  /** The size of the body before decompression. */
  readonly sizeBytes?: number
}

export class ResponseTooLargeError extends Error {
  constructor() {
    super(`the API server's response exceeds ${maxResponseBytes} bytes`)
  }
}

/** Sends one request to the Kubernetes API server. Throws if no response arrives. */
export type ApiClient = (
  method: 'GET' | 'PATCH' | 'POST',
  path: string,
  signal: AbortSignal,
  body?: string,
) => Promise<ApiResponse>

/** Creates a client that authenticates with the pod's service account. It never uses a proxy. */
export function createApiClient(
  host: string,
  port: string | number = 443,
  accountDir = serviceAccountDir,
): ApiClient {
  return async (method, path, cancel, body) => {
    // The kubelet rotates both files.
    const token = await readFile(join(accountDir, 'token'), 'utf8')
    const ca = await readFile(join(accountDir, 'ca.crt'))
    const headers = {
      authorization: `Bearer ${token.trim()}`,
      accept: 'application/json',
      'accept-encoding': 'gzip',
      'user-agent': 'starling',
      ...(body !== undefined && {
        'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
      }),
    }
    const timeout = AbortSignal.timeout(requestTimeoutMs)
    const signal = AbortSignal.any([cancel, timeout])
    let isReused = false
    const request = (isPooled: boolean) =>
      firstToConnect((onConnect, superseded) => {
        function onSocket(socket: Socket): void {
          isReused = !socket.connecting
          if (isReused) onConnect()
          else socket.once('connect', onConnect)
        }
        const options = { method, headers, body, ca, agent: isPooled ? agent : new Agent(), onSocket }
        return httpRequest(
          { host, port, path },
          { ...options, signal: AbortSignal.any([signal, superseded]) },
        )
      })
    try {
      // The server may close an idle connection just as a request begins. Only a GET can then be repeated safely.
      const response = await request(method === 'GET').catch((error: unknown) => {
        if (!isReused || signal.aborted) throw error
        return request(false)
      })
      return await readResponse(response)
    } catch (cause) {
      if (!timeout.aborted) throw cause
      throw new Error(`the API server at ${host} did not respond within ${requestTimeoutMs} ms`, { cause })
    }
  }
}

async function readResponse(response: IncomingMessage): Promise<ApiResponse> {
  const sent = await readAtMost(response, maxResponseBytes)
  if (sent === undefined) throw new ResponseTooLargeError()
  const bytes = response.headers['content-encoding'] === 'gzip' ? await decompress(sent) : sent
  return { status: response.statusCode, text: bytes.toString(), sizeBytes: sent.length }
}

function decompress(bytes: Buffer): Promise<Buffer> {
  return promisify(gunzip)(bytes, { maxOutputLength: maxResponseBytes }).catch((error) => {
    throw error.code === 'ERR_BUFFER_TOO_LARGE' ? new ResponseTooLargeError() : error
  })
}

export function responseError({ status, text }: ApiResponse): Error & Pick<ApiResponse, 'status'> {
  const message = `the API server responded with status ${status}: ${text.slice(0, maxMessageLength).trim()}`
  return Object.assign(new Error(message), { status })
}

/** Requests a JSON document. Throws unless the status is 200. */
export async function getJson<T>(send: ApiClient, path: string, signal: AbortSignal): Promise<T> {
  const response = await send('GET', path, signal)
  if (response.status !== 200) throw responseError(response)
  return JSON.parse(response.text)
}
