import { createSocket, type Socket } from 'node:dgram'
import { isIPv6 } from 'node:net'
import { systemErrorCode } from '../../base/core/errors.ts'
import type { Endpoint } from '../../base/core/peer.ts'
import { toListenError } from './listeners.ts'

const receiveBufferSizeBytes = 2 ** 20

/** A UDP socket that is bound to one address and never performs DNS lookups. */
export interface BoundSocket {
  readonly socket: Socket
  /** The bound endpoint, with the assigned port if port 0 was requested. */
  readonly endpoint: Endpoint
}

/** @throws StarlingError PORT_IN_USE or CONFIG_INVALID, or the system error if UDP is unavailable */
export function bindSocket(endpoint: Endpoint): Promise<BoundSocket> {
  const ipv6 = isIPv6(endpoint.host)
  const socket = createSocket({
    type: ipv6 ? 'udp6' : 'udp4',
    // Allows binding both 0.0.0.0 and ::, as for TCP.
    ipv6Only: ipv6,
    recvBufferSize: receiveBufferSizeBytes,
    // Destinations are IP addresses. Bypass dns.lookup, because heartbeats must not depend on the thread pool.
    lookup: (hostname, _options, callback) => callback(null, hostname, ipv6 ? 6 : 4),
  })
  return new Promise((resolve, reject) => {
    const onError = (error: Error) => {
      socket.close()
      const code = systemErrorCode(error)
      const unsupported = code === 'EAFNOSUPPORT' || code === 'EPERM' || code === 'EPROTONOSUPPORT'
      reject(unsupported ? error : toListenError(error, endpoint, 'UDP'))
    }
    socket.once('error', onError)
    socket.bind({ address: endpoint.host, port: endpoint.port, exclusive: true }, () => {
      socket.removeListener('error', onError)
      resolve({ socket, endpoint: { host: endpoint.host, port: socket.address().port } })
    })
  })
}
