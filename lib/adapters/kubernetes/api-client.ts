import { readFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { readAtMost } from '../../base/core/bounded.ts'
import { httpRequest } from '../../base/system/http-request.ts'
import { firstToConnect } from './first-to-connect.ts'

const requestTimeoutMs = 5_000
/** Allows for a list of 250 large pods. */
const maxResponseBytes = 16 * 2 ** 20
const maxMessageLength = 500

export const serviceAccountDir = '/var/run/secrets/kubernetes.io/serviceaccount'

export interface ApiResponse {
  readonly status: number | undefined
  readonly text: string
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
      'user-agent': 'starling',
      ...(body !== undefined && {
        'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
      }),
    }
    const timeout = AbortSignal.timeout(requestTimeoutMs)
    const signal = AbortSignal.any([cancel, timeout])
    try {
      const response = await firstToConnect((onConnect, superseded) => {
        const server = { host, port: Number(port), ca, servername: isIP(host) === 0 ? host : '' }
        const createConnection = () => connect(server).once('connect', onConnect)
        const options = { method, headers, body, createConnection }
        return httpRequest(
          { host, port, path },
          { ...options, signal: AbortSignal.any([signal, superseded]) },
        )
      })
      const bytes = await readAtMost(response, maxResponseBytes)
      if (bytes === undefined) throw new Error(`the API server's response exceeds ${maxResponseBytes} bytes`)
      return { status: response.statusCode, text: bytes.toString() }
    } catch (cause) {
      if (!timeout.aborted) throw cause
      throw new Error(`the API server at ${host} did not respond within ${requestTimeoutMs} ms`, { cause })
    }
  }
}

export function responseError({ status, text }: ApiResponse): Error {
  return new Error(
    `the API server responded with status ${status}: ${text.slice(0, maxMessageLength).trim()}`,
  )
}

/** Requests a JSON document. Throws unless the status is 200. */
export async function getJson<T>(send: ApiClient, path: string, signal: AbortSignal): Promise<T> {
  const response = await send('GET', path, signal)
  if (response.status !== 200) throw responseError(response)
  return JSON.parse(response.text)
}
