import type { TLSSocket } from 'node:tls'
import { ignoreErrors } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { type ChannelRole, signChannelProof, verifyChannelProof } from '../trust/channel-proof.ts'
import type { Identity } from '../trust/identity.ts'

/**
 * Header with which servers prove their identities to each other: `<PeerId>.<base64url signature>`. Certificates are
 * insufficient, because a former server that still has the CA keys can issue any certificate.
 */
export const identityHeader = 'starling-identity'

/** Length of the TLS channel binding (RFC 9266). */
const exportedSizeBytes = 32
const exporterLabel = 'EXPORTER-Channel-Binding'
/** Replaces the PSK-derived key used on port 5001, so that a proof for one port is invalid on the other. */
const key = Buffer.from('starling/1/supervisor')

function bindingOf(socket: TLSSocket) {
  return { key, exported: socket.exportKeyingMaterial(exportedSizeBytes, exporterLabel, Buffer.alloc(0)) }
}

/** Creates an identity proof that is valid only for this connection and role. */
export function proveIdentity(socket: TLSSocket, role: ChannelRole, identity: Identity): string {
  const proof = signChannelProof(identity.privateKey, role, bindingOf(socket))
  return `${identity.peerId}.${Buffer.from(proof).toString('base64url')}`
}

/** Verifies the identity header and returns the remote PeerId, or undefined if the proof is missing or invalid. */
export function provedIdentity(
  socket: TLSSocket,
  role: ChannelRole,
  header: string | readonly string[] | undefined,
): PeerId | undefined {
  if (typeof header !== 'string' || socket.getProtocol() !== 'TLSv1.3') return undefined
  const [peerId = '', signature = ''] = header.split('.')
  const proof = Buffer.from(signature, 'base64url')
  const isProved = ignoreErrors(() => verifyChannelProof(peerId as PeerId, proof, role, bindingOf(socket)))
  return isProved ? (peerId as PeerId) : undefined
}
