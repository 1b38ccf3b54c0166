import { createHmac, type KeyObject, sign } from 'node:crypto'
import { type PeerId, publicKeyFromPeerId } from '../../base/core/peer-id.ts'
import { ed25519PublicKey, ed25519SignatureSizeBytes, verifyWithKey } from './key-signature.ts'

/** Which end of the connection the signer is. */
export type ChannelRole = 'dialer' | 'listener'

/** Secrets known only to the two ends of one connection. */
export interface ChannelBinding {
  /** Key derived from the PSK and both salts by `deriveChannelKey`. */
  readonly key: Uint8Array
  /** Keying material that TLS exports for this connection alone (RFC 9266 §2). */
  readonly exported: Uint8Array
}

const context = Buffer.from('starling/2/channel\0')

/**
 * Proves that the signer holds the identity key and knows the connection's PSK. The proof is valid for only one
 * connection and one role.
 */
export function signChannelProof(
  identityKey: KeyObject,
  role: ChannelRole,
  binding: ChannelBinding,
): Uint8Array {
  return sign(null, signedText(role, binding), identityKey)
}

/** Verifies the channel proof of `signer` in `role`. Returns false for an invalid or malformed proof. */
export function verifyChannelProof(
  signer: PeerId,
  proof: Uint8Array,
  role: ChannelRole,
  binding: ChannelBinding,
): boolean {
  if (proof.length !== ed25519SignatureSizeBytes) return false
  return verifyWithKey(ed25519PublicKey(publicKeyFromPeerId(signer)), signedText(role, binding), proof)
}

function signedText(role: ChannelRole, { key, exported }: ChannelBinding): Uint8Array {
  return Buffer.concat([
    context,
    Buffer.from(`${role}\0`),
    createHmac('sha256', key).update(exported).digest(),
  ])
}
