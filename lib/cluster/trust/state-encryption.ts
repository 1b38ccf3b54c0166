import { createCipheriv, createDecipheriv, hkdfSync } from 'node:crypto'
import { StarlingError } from '../../base/core/errors.ts'

export const stateSaltSizeBytes = 32
export const stateNonceSizeBytes = 12
const tagSizeBytes = 16
const info = 'starling/1/server-join'

/**
 * Encrypts the cluster state for a joining server with AES-256-GCM. The key is derived with HKDF-SHA256 (RFC 5869) from
 * the join token, which has at least 128 bits of entropy. The response alone therefore does not reveal the CA keys.
 * @param salt 32 fresh random bytes
 * @param nonce 12 fresh random bytes
 */
export function encryptWithToken(
  secret: string,
  plain: Uint8Array,
  { salt, nonce }: { salt: Uint8Array; nonce: Uint8Array },
): Uint8Array {
  const cipher = createCipheriv('aes-256-gcm', keyOf(secret, salt), nonce)
  return Buffer.concat([cipher.update(plain), cipher.final(), cipher.getAuthTag()])
}

/**
 * Decrypts the result of `encryptWithToken`.
 * @throws StarlingError JOIN_REFUSED if the token is wrong or the data was modified
 */
export function decryptWithToken(
  secret: string,
  ciphertext: Uint8Array,
  { salt, nonce }: { salt: Uint8Array; nonce: Uint8Array },
): Uint8Array {
  try {
    const decipher = createDecipheriv('aes-256-gcm', keyOf(secret, salt), nonce)
    decipher.setAuthTag(ciphertext.subarray(-tagSizeBytes))
    return Buffer.concat([decipher.update(ciphertext.subarray(0, -tagSizeBytes)), decipher.final()])
  } catch (cause) {
    throw new StarlingError('JOIN_REFUSED', "cannot decrypt the server's response with this token", { cause })
  }
}

function keyOf(secret: string, salt: Uint8Array): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', secret, salt, info, 32))
}
