import type { TLSSocket } from 'node:tls'
import { plainHost } from '../../base/core/host-rates.ts'
import type { ClientCheck } from '../trust/client-check.ts'
import { JoinRefusedError } from '../trust/join-refusal.ts'
import type { SupervisorCaller } from './api.ts'

/**
 * Identifies the client of a TLS connection. Returns undefined if its certificate is missing, untrusted, outside its
 * validity period or not a client certificate.
 * @throws JoinRefusedError `revoked`
 */
export function callerOf(socket: TLSSocket, clients: ClientCheck): SupervisorCaller | undefined {
  const authentication = clients.check(socket)
  if (authentication.ok)
    return { ...authentication.bearer, server: authentication.isServer, address: addressOf(socket) }
  if (authentication.isRevoked) throw new JoinRefusedError('revoked', authentication.reason)
  return undefined
}

export function addressOf(socket: { readonly remoteAddress?: string | undefined }): string {
  return plainHost(socket.remoteAddress ?? '')
}
