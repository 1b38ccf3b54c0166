import { hash, type KeyObject, sign, verify } from 'node:crypto'
import { ed25519PublicKey } from './key-signature.ts'

const context = 'starling/1/join'

/** The data that a node signs with its identity key, so that no other node can obtain a certificate for its PeerId. */
export interface ProvedRequests {
  readonly nodeName: string
  /** PKCS#10 signing requests in PEM format, exactly as sent. */
  readonly servingRequest: string
  readonly clientRequest: string
}

/** Signs the node name and both signing requests with the Ed25519 identity key. Returns base64. */
export function proveRequests(requests: ProvedRequests, identity: KeyObject): string {
  return sign(null, messageOf(requests), identity).toString('base64')
}

/** Verifies a signature from `proveRequests` with a raw 32-byte public key. */
export function verifyRequests(requests: ProvedRequests, publicKey: Uint8Array, signature: string): boolean {
  try {
    return verify(null, messageOf(requests), ed25519PublicKey(publicKey), Buffer.from(signature, 'base64'))
  } catch {
    return false
  }
}

function messageOf({ nodeName, servingRequest, clientRequest }: ProvedRequests): Buffer {
  const parts = [
    context,
    nodeName,
    hash('sha256', servingRequest, 'hex'),
    hash('sha256', clientRequest, 'hex'),
  ]
  return Buffer.from(parts.join('\0'))
}
