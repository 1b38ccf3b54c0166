import { connectionProblem } from '../../base/core/errors.ts'
import { type Endpoint, formatEndpoint } from '../../base/core/peer.ts'
import { httpRequest } from '../../base/system/http-request.ts'
import { connectError } from '../../base/system/socket-probes.ts'

const timeoutMs = 3000

/** Returns why a TCP port is unreachable, or undefined if it accepts a connection. */
export async function connectProblem(host: string, port: number): Promise<string | undefined> {
  const error = await connectError({ host, port }, timeoutMs)
  return error && `${formatEndpoint({ host, port })} ${connectionProblem(error)}`
}

export interface RegistryTarget extends Endpoint {
  /** The node name that its certificate must contain. */
  readonly name: string
}

export interface RegistryProbeResult {
  readonly problem: string | undefined
  /** The peer's clock minus the local one, accurate to a second. */
  readonly skewMs: number | undefined
}

/**
 * Requests `/v2/` from a peer with this node's client certificate, and derives the clock skew from the `Date` header.
 */
export async function probeRegistry(
  target: RegistryTarget,
  tls: { readonly ca: string; readonly cert: string; readonly key: string },
): Promise<RegistryProbeResult> {
  const { host, port, name } = target
  const address = formatEndpoint({ host, port })
  try {
    const options = { ...tls, method: 'HEAD', agent: false, servername: name }
    const signal = AbortSignal.timeout(timeoutMs)
    const response = await httpRequest({ host, port, path: '/v2/' }, { ...options, signal })
    response.resume()
    const serverTimeMs = Date.parse(response.headers.date ?? '')
    const problem = response.statusCode === 200 ? undefined : `${address} responded ${response.statusCode}`
    return { problem, skewMs: Number.isNaN(serverTimeMs) ? undefined : serverTimeMs + 500 - Date.now() }
  } catch (error) {
    return { problem: `${address} ${connectionProblem(error)}`, skewMs: undefined }
  }
}
