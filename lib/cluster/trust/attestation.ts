import { createHash, createPrivateKey, sign, type X509Certificate } from 'node:crypto'
import type { CredentialSet } from '../../base/core/credentials.ts'
import { ignoreErrors, StarlingError } from '../../base/core/errors.ts'
import type { Attestation } from '../../base/core/messaging.ts'
import { type PeerId, peerIdFromPublicKey, publicKeySizeBytes } from '../../base/core/peer-id.ts'
import { FieldWriter, readVersioned } from '../../base/core/wire.ts'
import { type CaBundle, readCaBundle } from './ca-bundle.ts'
import {
  type ChainFault,
  certificateKeyHashOf,
  extensionsOf,
  findChainFault,
  isNamedBy,
  maxChainCertificates,
  readCertificate,
  readCertificates,
  serverAuthUsage,
  subjectOf,
  withoutRoots,
} from './certificate-chain.ts'
import { bearerNameOf } from './common-name.ts'
import { ed25519PublicKey, ed25519SignatureSizeBytes, signWithKey, verifyWithKey } from './key-signature.ts'
import { kubeletOfServing } from './kubelet-names.ts'

/** Maximum attestation size, large enough for a chain of RSA certificates. */
export const maxAttestationSizeBytes = 16_384
/** Clock skew tolerated when checking the validity period of a peer's certificate. */
export const attestationSkewToleranceMs = 300_000
/** URI scheme of the subject alternative name that holds the PeerId in certificates issued by Starling. */
export const peerUriPrefix = 'starling:'
/** Included in every serving certificate, so that local clients can connect over loopback. */
export const loopbackNames: readonly string[] = ['localhost', '127.0.0.1', '::1']

/** Reasons for rejecting an attestation. Used as metric label values. */
export type AttestationRefusal = ChainFault['reason'] | 'malformed' | 'peer-id' | 'signature'

/** ATTESTATION_REFUSED with its reason. */
export class AttestationRefusedError extends StarlingError {
  override readonly reason: AttestationRefusal

  constructor(reason: AttestationRefusal, message: string, cause?: unknown) {
    super('ATTESTATION_REFUSED', message, { cause })
    this.reason = reason
  }
}

const certificateContext = Buffer.from('starling/1/attestation/certificate\0')
const identityContext = Buffer.from('starling/1/attestation/identity\0')
const maxSignatureSizeBytes = 1024
const fields = { publicKey: 1, certificate: 2, certificateSignature: 3, identitySignature: 4 } as const

interface Parts {
  readonly publicKey: Uint8Array
  readonly chain: readonly X509Certificate[]
  readonly certificateSignature: Uint8Array
  readonly identitySignature: Uint8Array
}

/**
 * Creates an attestation, which binds a PeerId to its serving certificate with a signature from each of the two keys.
 * It contains no secrets, so any peer can forward it. Root certificates are omitted from the chain.
 */
export function makeAttestation(credentials: CredentialSet): Attestation {
  const chain = readCertificates(credentials.serving.certPem)
  const leaf = chain[0]
  if (leaf === undefined) throw new StarlingError('TRUST_FILE_INVALID', 'there is no serving certificate')
  const sent = withoutRoots(chain)
  const { identityPublicKey, identityPrivateKey } = credentials
  const key = createPrivateKey(credentials.serving.keyPem)
  const writer = new FieldWriter().bytes(fields.publicKey, identityPublicKey)
  for (const certificate of sent) writer.bytes(fields.certificate, certificate.raw)
  const bytes = writer
    .bytes(fields.certificateSignature, signWithKey(key, signedByCertificate(identityPublicKey, leaf)))
    .bytes(fields.identitySignature, sign(null, signedByIdentity(leaf), identityPrivateKey))
    .finishVersioned()
  if (sent.length > maxChainCertificates || bytes.length > maxAttestationSizeBytes) {
    throw new StarlingError('TRUST_FILE_INVALID', 'the chain of the serving certificate is too long', {
      hint: `include at most ${maxChainCertificates - 1} intermediate certificates`,
    })
  }
  return describe(credentials.peerId, leaf, bytes)
}

/**
 * Verifies an attestation that a peer presented or forwarded, running the cheapest checks first.
 * @param serverCaPem the cluster's server CA bundle
 * @param nowMs Unix time; skew of up to `attestationSkewToleranceMs` is tolerated
 * @param kubeletsOnly see `CredentialSet`
 * @throws AttestationRefusedError (StarlingError ATTESTATION_REFUSED) with the reason
 */
export function checkAttestation(
  bytes: Uint8Array,
  serverCaPem: string,
  nowMs: number,
  kubeletsOnly = false,
): Attestation {
  const { publicKey, chain, certificateSignature, identitySignature } = decode(bytes)
  const peerId = peerIdFromPublicKey(publicKey)
  const leaf = chain[0] as X509Certificate
  const options = { nowMs, skewToleranceMs: attestationSkewToleranceMs, usage: serverAuthUsage }
  const { certificates, anchors } = bundleOf(serverCaPem)
  const fault = findChainFault(leaf, [...certificates, ...chain.slice(1)], anchors, options)
  if (fault !== undefined) {
    throw new AttestationRefusedError(
      fault.reason,
      `the certificate ${JSON.stringify(subjectOf(fault.certificate))} of ${peerId} ${fault.message}`,
    )
  }
  if (kubeletsOnly && kubeletOfServing(leaf) === undefined) {
    const message = `the certificate ${JSON.stringify(subjectOf(leaf))} of ${peerId} was not issued to a kubelet`
    throw new AttestationRefusedError('usage', message)
  }
  const named = peerIdsNamedBy(leaf)
  if (named.length > 0 && !named.includes(peerId)) {
    const message = `the certificate ${JSON.stringify(subjectOf(leaf))} was issued for ${named[0]?.slice(0, 100)}, not ${peerId}`
    throw new AttestationRefusedError('peer-id', message)
  }
  if (!verifyWithKey(leaf.publicKey, signedByCertificate(publicKey, leaf), certificateSignature)) {
    throw new AttestationRefusedError(
      'signature',
      `the attestation of ${peerId} has an invalid certificate key signature`,
    )
  }
  if (!verifyIdentity(publicKey, signedByIdentity(leaf), identitySignature)) {
    const message = `the attestation of ${peerId} has an invalid identity signature for the certificate ${JSON.stringify(subjectOf(leaf))}`
    throw new AttestationRefusedError('signature', message)
  }
  return describe(peerId, leaf, Uint8Array.from(bytes))
}

let lastBundle: (CaBundle & { readonly pem: string }) | undefined

/** Parses the CA bundle and caches the result, because the bundle changes only during a rotation. */
function bundleOf(pem: string): CaBundle {
  if (lastBundle?.pem !== pem) lastBundle = { pem, ...readCaBundle(pem) }
  return lastBundle
}

/** The certificate of an attestation that has passed `checkAttestation`. */
export function certificateOf(attestation: Attestation): X509Certificate {
  return decode(attestation.bytes).chain[0] as X509Certificate
}

/**
 * Whether the certificate of a verified attestation was issued for `name`. Loopback names do not count, because every
 * serving certificate that Starling issues includes them.
 */
export function isNamedIn(attestation: Attestation, name: string): boolean {
  if (attestation.subject === name) return true
  return !loopbackNames.includes(name.toLowerCase()) && isNamedBy(certificateOf(attestation), name)
}

/** Returns the unvalidated PeerIds from a certificate's `starling:<PeerId>` subject alternative names. */
export function peerIdsNamedBy(certificate: X509Certificate): readonly string[] {
  return extensionsOf(certificate)
    .uris.filter((uri) => uri.startsWith(peerUriPrefix))
    .map((uri) => uri.slice(peerUriPrefix.length))
}

function decode(bytes: Uint8Array): Parts {
  if (bytes.length > maxAttestationSizeBytes) {
    const message = `attestation of ${bytes.length} bytes exceeds the limit of ${maxAttestationSizeBytes} bytes`
    throw new AttestationRefusedError('malformed', message)
  }
  let publicKey: Uint8Array | undefined
  let certificateSignature: Uint8Array | undefined
  let identitySignature: Uint8Array | undefined
  const chain: X509Certificate[] = []
  try {
    readVersioned(bytes, (field) => {
      if (field.number === fields.publicKey) publicKey = field.fixedBytes(publicKeySizeBytes)
      else if (field.number === fields.certificateSignature) {
        certificateSignature = field.bytes(maxSignatureSizeBytes)
      } else if (field.number === fields.identitySignature) {
        identitySignature = field.fixedBytes(ed25519SignatureSizeBytes)
      } else if (field.number === fields.certificate) {
        if (chain.length === maxChainCertificates) throw new RangeError('too many certificates')
        chain.push(readDer(field.bytes()))
      }
    })
  } catch (error) {
    throw new AttestationRefusedError('malformed', 'cannot decode the attestation', error)
  }
  if (publicKey === undefined || certificateSignature === undefined || identitySignature === undefined) {
    throw new AttestationRefusedError('malformed', 'the attestation is incomplete')
  }
  if (chain.length === 0) throw new AttestationRefusedError('malformed', 'the attestation has no certificate')
  return { publicKey, chain, certificateSignature, identitySignature }
}

/** Parses exactly one DER certificate. OpenSSL alone would also accept PEM and trailing bytes. */
function readDer(der: Uint8Array): X509Certificate {
  const certificate = readCertificate(der)
  if (!certificate.raw.equals(der)) throw new RangeError('expected exactly one DER certificate')
  return certificate
}

function verifyIdentity(publicKey: Uint8Array, message: Uint8Array, signature: Uint8Array): boolean {
  return ignoreErrors(() => verifyWithKey(ed25519PublicKey(publicKey), message, signature)) === true
}

function signedByCertificate(publicKey: Uint8Array, leaf: X509Certificate): Uint8Array {
  return Buffer.concat([certificateContext, publicKey, certificateHash(leaf)])
}

function signedByIdentity(leaf: X509Certificate): Uint8Array {
  return Buffer.concat([identityContext, certificateHash(leaf)])
}

function certificateHash(certificate: X509Certificate): Uint8Array {
  return createHash('sha256').update(certificate.raw).digest()
}

function describe(peerId: PeerId, leaf: X509Certificate, bytes: Uint8Array): Attestation {
  return {
    peerId,
    bytes,
    certificateKeyHash: certificateKeyHashOf(leaf),
    notAfterMs: leaf.validToDate.getTime(),
    subject: bearerNameOf(leaf),
  }
}
