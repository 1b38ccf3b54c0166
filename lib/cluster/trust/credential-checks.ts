import { createPrivateKey, type KeyObject, type X509Certificate } from 'node:crypto'
import type { KeyPair } from '../../base/core/credentials.ts'
import type { ErrorReason } from '../../base/core/error-reason.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { peerIdsNamedBy } from './attestation.ts'
import { type CaBundle, readCaBundle } from './ca-bundle.ts'
import {
  type ChainFault,
  clientAuthUsage,
  findChainFault,
  isNamedBy,
  maxChainCertificates,
  readCertificates,
  serverAuthUsage,
  subjectOf,
  withoutRoots,
} from './certificate-chain.ts'
import { type Identity, readIdentity } from './identity.ts'

/** The text of a file with its path for error messages. */
export interface TrustText {
  readonly file: string
  readonly text: string
}

/**
 * Parses and validates a CA bundle.
 * @throws StarlingError TRUST_FILE_INVALID if it is empty, contains a non-CA certificate or lacks an anchor
 */
export function checkCaBundle({ file, text }: TrustText): CaBundle {
  const certificates = certificatesOf({ file, text })
  const notCa = certificates.find((certificate) => !certificate.ca)
  if (notCa !== undefined) {
    const hint = 'include only CA certificates in this file'
    throw invalid(file, 'not-a-ca', `the certificate ${nameOf(notCa)} is not a CA certificate`, hint)
  }
  const bundle = readCaBundle(text)
  if (bundle.anchors.length === 0) {
    const hint = 'add the root of the chain to this file'
    throw invalid(
      file,
      'no-root',
      'the file contains only intermediate certificates and no self-signed root',
      hint,
    )
  }
  return bundle
}

export interface KeyPairTexts {
  readonly kind: 'serving' | 'client'
  readonly cert: TrustText
  readonly key: TrustText
  readonly ca: TrustText
}

/**
 * Checks that a certificate matches its key, chains to its CA, is valid at `nowMs` and has the required key usage.
 * @returns the leaf certificate
 * @throws StarlingError TRUST_FILE_INVALID, CERTIFICATE_MISMATCH, CERTIFICATE_EXPIRED
 */
export function checkKeyPair({ kind, cert, key, ca }: KeyPairTexts, nowMs: number): X509Certificate {
  const chain = certificatesOf(cert)
  const [leaf, ...rest] = chain as [X509Certificate, ...X509Certificate[]]
  if (withoutRoots(chain).length > maxChainCertificates) {
    const message = `the chain of the ${kind} certificate has more than ${maxChainCertificates} certificates`
    throw invalid(cert.file, 'too-many', message, 'include only the intermediates needed to reach the root')
  }
  const privateKey = readPrivateKey(key, kind)
  if (!leaf.checkPrivateKey(privateKey)) {
    const later = rest.some((certificate) => certificate.checkPrivateKey(privateKey))
    throw mismatch(
      cert.file,
      'key-mismatch',
      `the ${kind} certificate ${nameOf(leaf)} does not match the key ${key.file}`,
      later ? 'put the matching certificate first in the file' : 'use the key that it was issued for',
    )
  }
  const usage = kind === 'serving' ? serverAuthUsage : clientAuthUsage
  const { certificates, anchors } = checkCaBundle(ca)
  const fault = findChainFault(leaf, [...certificates, ...rest], anchors, {
    nowMs,
    skewToleranceMs: 0,
    usage,
  })
  if (fault !== undefined) throw chainError(fault, { kind, cert, key, ca }, chain)
  return leaf
}

/**
 * Checks that a serving certificate matches this node's name and, if it contains a PeerId, this node's identity.
 * @throws StarlingError CERTIFICATE_MISMATCH
 */
export function checkServingNames(
  file: string,
  leaf: X509Certificate,
  node: { name: string; peerId: PeerId; identityFile: string },
): void {
  const named = peerIdsNamedBy(leaf)
  if (named.length > 0 && !named.includes(node.peerId)) {
    throw mismatch(
      file,
      'peer-id-mismatch',
      `the serving certificate ${nameOf(leaf)} was issued for the PeerId ${named[0]?.slice(0, 100)}, but ${node.identityFile} is ${node.peerId}`,
      'use the identity that the certificate was issued with, or issue a new certificate',
    )
  }
  if (!isNamedBy(leaf, node.name)) {
    const known = (leaf.subjectAltName ?? '').slice(0, 200)
    throw mismatch(
      file,
      'name-mismatch',
      `the serving certificate ${nameOf(leaf)} is not valid for the node name ${JSON.stringify(node.name)}`,
      `set node.name to one of its names (${known === '' ? 'it has none' : known}), or issue one with this name`,
    )
  }
}

/** @throws StarlingError TRUST_FILE_INVALID if the text is not an Ed25519 private key */
export function checkIdentity(identity: TrustText): Identity {
  const key = readPrivateKey(identity, 'identity')
  if (key.asymmetricKeyType !== 'ed25519') {
    const message = `the identity key is of type ${key.asymmetricKeyType}, not Ed25519`
    throw invalid(identity.file, 'key-type', message, 'generate one with: openssl genpkey -algorithm ed25519')
  }
  return readIdentity(identity.text)
}

/** Returns a validated pair as the node presents it in TLS handshakes. */
export function keyPairOf(cert: TrustText, key: TrustText): KeyPair {
  const chain = readCertificates(cert.text)
  const presented = withoutRoots(chain)
  return { certPem: presented.length < chain.length ? presented.join('') : cert.text, keyPem: key.text }
}

/** @throws StarlingError TRUST_FILE_INVALID if the file has no certificate, or an invalid one */
export function certificatesOf({ file, text }: TrustText): readonly X509Certificate[] {
  let certificates: readonly X509Certificate[]
  try {
    certificates = readCertificates(text)
  } catch (error) {
    throw invalid(
      file,
      'invalid-certificate',
      'a certificate in the file cannot be read',
      'restore the original PEM file',
      error,
    )
  }
  if (certificates.length > 0) return certificates
  throw invalid(
    file,
    'no-certificate',
    'the file contains no certificate',
    'expected PEM: -----BEGIN CERTIFICATE-----',
  )
}

function readPrivateKey({ file, text }: TrustText, kind: string): KeyObject {
  if (!/-----BEGIN [A-Z ]*PRIVATE KEY-----/.test(text)) {
    throw invalid(
      file,
      'no-key',
      'the file contains no private key',
      'expected PEM: -----BEGIN PRIVATE KEY-----',
    )
  }
  if (/-----BEGIN ENCRYPTED PRIVATE KEY-----|^Proc-Type: 4,ENCRYPTED/m.test(text)) {
    const hint = `remove the passphrase with: openssl pkey -in ${file} -out NEW.key`
    throw invalid(file, 'encrypted-key', `the ${kind} key is protected by a passphrase`, hint)
  }
  try {
    return createPrivateKey(text)
  } catch (error) {
    throw invalid(
      file,
      'invalid-key',
      `the ${kind} key cannot be read`,
      'expected an EC, RSA or Ed25519 key in PEM',
      error,
    )
  }
}

function chainError(
  fault: ChainFault,
  { kind, cert, ca }: KeyPairTexts,
  chain: readonly X509Certificate[],
): StarlingError {
  const own = chain.some(({ fingerprint256 }) => fingerprint256 === fault.certificate.fingerprint256)
  const what = chain[0] === fault.certificate ? `the ${kind} certificate` : 'the certificate'
  const message = `${what} ${nameOf(fault.certificate)} ${fault.message}`
  const file = own ? cert.file : ca.file
  switch (fault.reason) {
    case 'expired':
      return new StarlingError('CERTIFICATE_EXPIRED', message, {
        reason: 'expired',
        hint: 'renew it (starling trust renew), or correct the system clock',
        position: { file },
      })
    case 'not-yet-valid':
      return new StarlingError('CERTIFICATE_EXPIRED', message, {
        reason: 'not-yet-valid',
        hint: 'correct the system clock, or wait until the certificate is valid',
        position: { file },
      })
    case 'untrusted':
      return mismatch(
        file,
        'untrusted',
        `${message} in ${ca.file}`,
        'use the CA that signed it, and append any missing intermediates to the certificate file',
      )
    default:
      return invalid(
        file,
        'invalid-certificate',
        message,
        `issue a new ${kind} certificate with a supported key, key usage and extensions`,
      )
  }
}

function nameOf(certificate: X509Certificate): string {
  return JSON.stringify(subjectOf(certificate))
}

function invalid(
  file: string,
  reason: ErrorReason,
  message: string,
  hint: string,
  cause?: unknown,
): StarlingError {
  return new StarlingError('TRUST_FILE_INVALID', message, { reason, hint, position: { file }, cause })
}

function mismatch(file: string, reason: ErrorReason, message: string, hint: string): StarlingError {
  return new StarlingError('CERTIFICATE_MISMATCH', message, { reason, hint, position: { file } })
}
