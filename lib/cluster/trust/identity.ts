import { createPrivateKey, createPublicKey, generateKeyPairSync, type KeyObject } from 'node:crypto'
import { type PeerId, peerIdFromPublicKey } from '../../base/core/peer-id.ts'
import { ed25519PublicKeyBytes } from './key-signature.ts'

/** The libp2p identity of a node. */
export interface Identity {
  readonly peerId: PeerId
  /** The raw 32-byte Ed25519 public key. */
  readonly publicKey: Uint8Array
  readonly privateKey: KeyObject
}

/** Generates an identity key as PKCS#8 PEM, the format of `identity.key`. */
export function makeIdentityPem(): string {
  return generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()
}

/** @throws Error if the text is not an Ed25519 private key */
export function readIdentity(pem: string): Identity {
  const privateKey = createPrivateKey(pem)
  if (privateKey.asymmetricKeyType !== 'ed25519') {
    throw new Error(`the identity key is of type ${privateKey.asymmetricKeyType}, not Ed25519`)
  }
  const publicKey = ed25519PublicKeyBytes(createPublicKey(privateKey))
  return { peerId: peerIdFromPublicKey(publicKey), publicKey, privateKey }
}
