import { constants, createPublicKey, type KeyObject, sign, verify } from 'node:crypto'
import { ignoreErrors } from '../../base/core/errors.ts'

/** DER of a SubjectPublicKeyInfo for Ed25519 up to the 32 bytes of the key (RFC 8410 §4). */
const ed25519SpkiPrefix = Buffer.from('302a300506032b6570032100', 'hex')

export const ed25519SignatureSizeBytes = 64

/** @throws Error unless `raw` is a valid Ed25519 public key of 32 bytes */
export function ed25519PublicKey(raw: Uint8Array): KeyObject {
  return createPublicKey({ key: Buffer.concat([ed25519SpkiPrefix, raw]), format: 'der', type: 'spki' })
}

/** The raw 32 bytes of an Ed25519 public key. */
export function ed25519PublicKeyBytes(key: KeyObject): Uint8Array {
  return key.export({ format: 'der', type: 'spki' }).subarray(ed25519SpkiPrefix.length)
}

/**
 * Signs with a certificate's key: ECDSA with SHA-256, RSASSA-PSS with SHA-256 and a 32-byte salt (RFC 8017 §8.1), or
 * EdDSA. Runs synchronously to avoid libuv's thread pool.
 * @param dsaEncoding use `ieee-p1363` for ECDSA signatures in WebCrypto's format
 */
export function signWithKey(
  key: KeyObject,
  message: Uint8Array,
  dsaEncoding: 'der' | 'ieee-p1363' = 'der',
): Uint8Array {
  return sign(hashFor(key), message, { key, dsaEncoding, ...paddingFor(key) })
}

/** Verifies a signature from `signWithKey`. Returns false if it is invalid or malformed. */
export function verifyWithKey(key: KeyObject, message: Uint8Array, signature: Uint8Array): boolean {
  return ignoreErrors(() => verify(hashFor(key), message, { key, ...paddingFor(key) }, signature)) === true
}

/**
 * Returns why a key is unacceptable, or undefined if it is acceptable. The limits follow OpenSSL's security level 2.
 */
export function keyProblemOf(publicKey: KeyObject): string | undefined {
  const type = publicKey.asymmetricKeyType
  const bits = publicKey.asymmetricKeyDetails?.modulusLength
  if (type === 'rsa' || type === 'rsa-pss') {
    if (bits === undefined || bits < 2048) return `an RSA key of ${bits ?? 0} bits is too short`
    return bits > 8192 ? `an RSA key of ${bits} bits exceeds the limit of 8192 bits` : undefined
  }
  if (type === 'ec') {
    const curve = publicKey.asymmetricKeyDetails?.namedCurve ?? 'unknown'
    return ['prime256v1', 'secp384r1', 'secp521r1'].includes(curve)
      ? undefined
      : `the curve ${curve} is not P-256, P-384 or P-521`
  }
  return type === 'ed25519' ? undefined : `keys of type ${type} are not supported`
}

function hashFor(key: KeyObject): string | null {
  return key.asymmetricKeyType === 'ed25519' ? null : 'sha256'
}

function paddingFor(key: KeyObject): { padding?: number; saltLength?: number } {
  const type = key.asymmetricKeyType
  return type === 'rsa' || type === 'rsa-pss'
    ? { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 }
    : {}
}
