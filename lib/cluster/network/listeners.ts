import { isIPv4 } from 'node:net'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import { type Endpoint, formatEndpoint } from '../../base/core/peer.ts'

/**
 * Binds endpoints sequentially. `[::]` means dual-stack and gets a second socket for IPv4, unless the list already has
 * an IPv4 address with that port.
 * @param bind returns the bound endpoint, with the assigned port if port 0 was requested
 * @returns all bound endpoints
 */
export async function bindAll(
  endpoints: readonly Endpoint[],
  bind: (endpoint: Endpoint) => Promise<Endpoint>,
): Promise<readonly Endpoint[]> {
  const bound: Endpoint[] = []
  for (const endpoint of endpoints) {
    const first = await bind(endpoint)
    bound.push(first)
    const isShared = endpoints.some(({ host, port }) => isIPv4(host) && port === endpoint.port)
    if (endpoint.host === '::' && !isShared) {
      bound.push(await bind({ host: '0.0.0.0', port: first.port }))
    }
  }
  return bound
}

/** Converts a bind failure to a user-facing error with a hint. */
export function toListenError(error: unknown, endpoint: Endpoint, protocol: 'TCP' | 'UDP'): StarlingError {
  const where = `${protocol} ${formatEndpoint(endpoint)}`
  const text = describeError(error)
  if (text.includes('EADDRINUSE')) {
    return new StarlingError(
      'PORT_IN_USE',
      `port ${endpoint.port} is already in use: cannot listen on ${where}`,
      {
        hint: `stop the process that uses it (ss -lnp | grep :${endpoint.port}) or choose another port in p2p.listen`,
        cause: error,
      },
    )
  }
  const reasons: Readonly<Record<string, [string, string]>> = {
    EADDRNOTAVAIL: ['this machine does not have that address', 'correct p2p.listen'],
    EACCES: ['permission denied', 'choose a port above 1023 in p2p.listen or run as root'],
  }
  const code = Object.keys(reasons).find((candidate) => text.includes(candidate))
  const [why, hint] = (code !== undefined && reasons[code]) || [text.split('\n', 1)[0], undefined]
  return new StarlingError('CONFIG_INVALID', `cannot listen on ${where}: ${why}`, { hint, cause: error })
}
