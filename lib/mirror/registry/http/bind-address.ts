import { once } from 'node:events'
import type { AddressInfo, Server } from 'node:net'
import { advice } from '../../../base/core/advice.ts'
import { StarlingError, systemErrorCode } from '../../../base/core/errors.ts'
import { type Endpoint, formatEndpoint } from '../../../base/core/peer.ts'

/** Binds a server to an address. @throws StarlingError PORT_IN_USE; CONFIG_INVALID where the machine does not have the address */
export async function bindAddress(
  server: Server,
  endpoint: Endpoint,
  options: { reusePort: boolean; ipv6Only: boolean },
): Promise<Endpoint> {
  server.listen({ host: endpoint.host, port: endpoint.port, exclusive: true, ...options })
  await once(server, 'listening').catch((error: Error) => Promise.reject(listenError(error, endpoint)))
  const address = server.address() as AddressInfo
  return { host: address.address, port: address.port }
}

function listenError(error: Error, endpoint: Endpoint): Error {
  const place = formatEndpoint(endpoint)
  const fix = `change ${advice.either({ pod: advice.key('ports.registry'), host: advice.key('registry.listen') })}`
  const code = systemErrorCode(error)
  if (code === 'EADDRINUSE') {
    const kubernetes = endpoint.port === 6443 ? ' (a Kubernetes API server also uses 6443)' : ''
    return new StarlingError(
      'PORT_IN_USE',
      `port ${endpoint.port} of ${place} is already taken${kubernetes}`,
      {
        hint: `stop what listens there, or ${fix}`,
        cause: error,
      },
    )
  }
  if (code === 'EADDRNOTAVAIL' || code === 'EACCES') {
    const why = code === 'EACCES' ? 'needs more privileges' : 'is not an address of this machine'
    return new StarlingError('CONFIG_INVALID', `cannot listen on ${place}: it ${why}`, {
      hint: fix,
      cause: error,
    })
  }
  return error
}
