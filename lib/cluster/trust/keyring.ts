import { hash, hkdfSync } from 'node:crypto'
import type { Keyring, Psk } from '../../base/core/credentials.ts'
import type { ErrorReason } from '../../base/core/error-reason.ts'
import { type FilePosition, StarlingError } from '../../base/core/errors.ts'
import { oddCharacter } from '../../base/system/lookalikes.ts'

export const minPskSizeBytes = 32
export const keyIdSizeBytes = 4
const maxPskSizeBytes = 256
const maxKeys = 16

/** Domain separation label, so that each use of a PSK derives a different key. */
export type KeyPurpose = 'datagram' | 'paired-datagram' | 'p2p-preamble' | 'p2p-channel'

/**
 * Wraps a key with its derived ID.
 * @throws StarlingError TRUST_FILE_INVALID if the key is shorter than 32 bytes
 */
export function makePsk(key: Uint8Array, position?: FilePosition): Psk {
  if (key.length < minPskSizeBytes)
    throw refuse(
      'key-too-short',
      `the PSK has ${key.length} bytes, but at least ${minPskSizeBytes} are required`,
      position,
    )
  return { id: hash('sha256', key, 'hex').slice(0, 2 * keyIdSizeBytes), key: Uint8Array.from(key) }
}

/**
 * Parses a PSK file: one key of at least 32 bytes per line, in hex or base64. All keys are accepted from peers, and the
 * first is used for sending. Blank lines and `#` comments are ignored.
 * @param file path for error messages
 * @throws StarlingError TRUST_FILE_INVALID with the line number; the message never includes the key
 */
export function parseKeyring(text: string, file: string): Keyring {
  const keys: Psk[] = []
  const lines = text.split(/\r\n|\r|\n/)
  for (const [index, whole] of lines.entries()) {
    const written = whole.replace(/#.*$/, '').trim()
    if (written === '') continue
    const at = { file, line: index + 1 }
    const bytes = decodeKey(written, at)
    if (bytes.length > maxPskSizeBytes)
      throw refuse('too-large', `the PSK is longer than ${maxPskSizeBytes} bytes`, at)
    const psk = makePsk(bytes, at)
    if (keys.some((other) => other.id === psk.id))
      throw refuse('duplicate', 'the PSK has the same ID as a key on an earlier line', at)
    if (keys.length === maxKeys) throw refuse('too-many', `there are more than ${maxKeys} PSKs`, at)
    keys.push(psk)
  }
  const [primary, ...older] = keys
  if (primary === undefined) throw refuse('no-key', 'the file contains no PSK', { file })
  return [primary, ...older]
}

/** Serializes a keyring. This is the inverse of `parseKeyring`. */
export function formatKeyring(keyring: Keyring): string {
  return keyring.map((psk) => `${Buffer.from(psk.key).toString('hex')}\n`).join('')
}

/** Derives a key from a PSK with HKDF-SHA256 (RFC 5869). Each purpose, salt and context yields a different key. */
export function deriveKey(
  psk: Psk,
  purpose: KeyPurpose,
  { salt, context, sizeBytes }: { salt: Uint8Array; context: Uint8Array; sizeBytes: number },
): Buffer {
  const info = Buffer.concat([Buffer.from(`starling/1/${purpose}\0`), context])
  return Buffer.from(hkdfSync('sha256', psk.key, salt, info, sizeBytes))
}

function decodeKey(written: string, at: { file: string; line: number }): Uint8Array {
  if (/^[0-9a-fA-F]+$/.test(written)) {
    if (written.length % 2 === 1)
      throw refuse('invalid-key', 'the PSK has an odd number of hexadecimal digits', at)
    return Buffer.from(written, 'hex')
  }
  const digits = written.replace(/={0,2}$/, '')
  if (!/^[A-Za-z0-9+/_-]+$/.test(digits) || digits.length % 4 === 1) {
    const odd = oddCharacter(written)
    throw refuse(
      odd?.reason ?? 'syntax',
      odd?.message ?? 'the line is neither hexadecimal digits nor base64',
      at,
      odd?.hint,
    )
  }
  return Buffer.from(digits, 'base64')
}

function refuse(
  reason: ErrorReason,
  message: string,
  position?: FilePosition,
  hint = 'generate a key with: openssl rand -hex 32',
): StarlingError {
  return new StarlingError('TRUST_FILE_INVALID', message, { reason, hint, position })
}
