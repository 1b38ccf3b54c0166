import type { KeyObject } from 'node:crypto'
import { StarlingError } from '../core/errors.ts'

/**
 * The WebCrypto algorithm with which a key signs certificates.
 * @throws StarlingError TRUST_FILE_INVALID
 */
export function signingAlgorithmOf(key: KeyObject): { name: string; hash: string; namedCurve?: string } {
  const curve = { prime256v1: 'P-256', secp384r1: 'P-384', secp521r1: 'P-521' }[
    key.asymmetricKeyDetails?.namedCurve ?? ''
  ]
  if (key.asymmetricKeyType === 'rsa') return { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-256' }
  if (curve !== undefined) return { name: 'ECDSA', hash: 'SHA-256', namedCurve: curve }
  throw new StarlingError(
    'TRUST_FILE_INVALID',
    `CA keys of type ${key.asymmetricKeyType} are not supported`,
    {
      hint: 'use an EC (P-256, P-384, P-521) or RSA key',
    },
  )
}
