// Containerd presents a loopback certificate, which the node's client certificate has signed. That one is no CA, so Node.js would close
// the connection after the handshake.

import type { Server } from 'node:https'
import type { Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { isWildcardIp } from '../../../base/config/ip.ts'
import { isLoopback } from '../../../base/core/peer.ts'

/**
 * Whether the client runs on this node. A listener on one address has no loopback address, so containerd connects from that address.
 * @param host the address that the listener is bound to
 */
export function isLocalClient(
  { remoteAddress = '', localAddress }: Pick<Socket, 'remoteAddress' | 'localAddress'>,
  host: string,
): boolean {
  return (
    isLoopback(remoteAddress.replace(/^::ffff:/, '')) ||
    (!isWildcardIp(host) && remoteAddress === localAddress)
  )
}

/**
 * Lets `admits` decide about local clients whose certificate OpenSSL has rejected. Other clients, and those without a certificate, are
 * still refused by TLS. Later `secureConnection` listeners see a refused socket as unauthorized and destroyed.
 */
export function admitLocalClients(
  server: Server,
  host: string,
  admits: (socket: TLSSocket) => boolean,
): void {
  // No other event exposes the socket during its handshake. If Node.js renames the flag, these clients are refused.
  server.on('keylog', (_secret, socket) => {
    if (isLocalClient(socket, host)) Object.assign(socket, { _rejectUnauthorized: false })
  })
  server.prependListener('secureConnection', (socket: TLSSocket) => {
    if (socket.authorized) return
    if (admits(socket)) socket.authorized = true
    else socket.destroy()
  })
}
