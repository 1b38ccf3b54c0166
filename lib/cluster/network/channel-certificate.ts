// A dependency of @peculiar/x509 needs this polyfill at load time.
import 'reflect-metadata'
import { createPrivateKey, createPublicKey, type KeyObject, sign, type X509Certificate } from 'node:crypto'
import { publicKeyToProtobuf } from '@libp2p/crypto/keys'
import { encodeSignatureData, verifyPeerCertificate } from '@libp2p/tls/utils'
import * as x509 from '@peculiar/x509'
import { LRUCache } from 'lru-cache'
import type { CredentialSet } from '../../base/core/credentials.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { signingAlgorithmOf } from '../../base/system/signing-algorithm.ts'
import { pemOf } from '../trust/certificates.ts'
import { signWithKey } from '../trust/key-signature.ts'
import { toLibp2pKey } from './identity-key.ts'

/** The extension that holds a PeerId (libp2p specifications, tls.md). */
const extensionId = '1.3.6.1.4.1.53594.1.1'
const [octetString, sequence] = [0x04, 0x30]
const maxKnownCertificates = 1_024

/**
 * Creates the PEM certificate that a node presents on the p2p port. As libp2p requires, it is self-signed and contains
 * the PeerId. It uses the serving key, which the attestation links to the cluster CA. The attestation also determines
 * the effective validity period.
 */
export async function makeChannelCertificate(
  credentials: Pick<CredentialSet, 'serving' | 'identityPrivateKey'>,
): Promise<string> {
  const { serving, identityPrivateKey } = credentials
  const key = createPrivateKey(serving.keyPem)
  const publicKey = new x509.PublicKey(createPublicKey(key).export({ type: 'spki', format: 'der' }))
  const identity = publicKeyToProtobuf(toLibp2pKey(identityPrivateKey).publicKey)
  const proof = sign(null, encodeSignatureData(publicKey.rawData), identityPrivateKey)
  const signedKey = der(sequence, der(octetString, identity), der(octetString, proof))
  const certificate = await x509.X509CertificateGenerator.create(
    {
      serialNumber: '01',
      notBefore: new Date(0),
      notAfter: new Date(Date.UTC(2999, 0)),
      publicKey,
      signingAlgorithm: algorithmOf(key),
      signingKey: { algorithm: {} } as CryptoKey,
      extensions: [new x509.Extension(extensionId, true, signedKey)],
    },
    signerWith(key),
  )
  return pemOf(certificate)
}

/**
 * Verifies libp2p TLS certificates and caches the results. Verification takes 3 ms of CPU time, and a node presents the
 * same certificate until its serving key changes.
 */
export class ChannelCertificates {
  readonly #known = new LRUCache<string, PeerId>({ max: maxKnownCertificates })

  /**
   * Returns the PeerId in a certificate.
   * @throws Error from `@libp2p/tls` if the certificate is invalid, or lacks the libp2p extension
   */
  async peerIdOf(certificate: X509Certificate): Promise<PeerId> {
    const known = this.#known.get(certificate.fingerprint256)
    if (known !== undefined) return known
    const peerId = (await verifyPeerCertificate(certificate.raw)).toString() as PeerId
    this.#known.set(certificate.fingerprint256, peerId)
    return peerId
  }
}

/** DER-encodes a value shorter than 128 bytes (X.690 §8.1). */
function der(tag: number, ...content: readonly Uint8Array[]): Buffer {
  const bytes = Buffer.concat(content)
  return Buffer.concat([Buffer.from([tag, bytes.length]), bytes])
}

/** Returns the algorithm that `signWithKey` uses for this key. */
function algorithmOf(key: KeyObject): { readonly name: string; readonly saltLength?: number } {
  const type = key.asymmetricKeyType
  if (type === 'ed25519') return { name: 'Ed25519' }
  return type === 'ec' ? signingAlgorithmOf(key) : { name: 'RSA-PSS', saltLength: 32 }
}

/** Replaces the WebCrypto signer of @peculiar/x509, because WebCrypto cannot import rsa-pss keys. */
function signerWith(key: KeyObject): Crypto {
  const subtle = {
    sign: async (_algorithm: unknown, _key: unknown, data: ArrayBuffer) =>
      signWithKey(key, new Uint8Array(data), 'ieee-p1363'),
  }
  return { subtle } as unknown as Crypto
}
