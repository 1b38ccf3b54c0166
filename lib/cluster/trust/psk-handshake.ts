import { createHmac, timingSafeEqual } from 'node:crypto'
import type { Keyring, Psk } from '../../base/core/credentials.ts'
import { deriveKey } from './keyring.ts'

export const preambleSaltSizeBytes = 16
const macSizeBytes = 16
/** Size of either preamble: version byte, salt, truncated HMAC-SHA256. */
export const preambleSizeBytes = 1 + preambleSaltSizeBytes + macSizeBytes

const version = 1
const nothing = new Uint8Array(0)

/** Builds the dialer's first message. Only a listener that has the PSK can determine which key it uses. */
export function makeDialerPreamble(psk: Psk, salt: Uint8Array): Uint8Array {
  return preamble(psk, 'dialer', salt, nothing)
}

/**
 * Finds the PSK that the dialer used, comparing each key in constant time. Returns undefined if no key matches or the
 * version or size is wrong.
 */
export function readDialerPreamble(
  keyring: Keyring,
  bytes: Uint8Array,
): { psk: Psk; salt: Uint8Array } | undefined {
  if (bytes.length !== preambleSizeBytes || bytes[0] !== version) return undefined
  const salt = Uint8Array.from(bytes.subarray(1, 1 + preambleSaltSizeBytes))
  let found: Psk | undefined
  for (const psk of keyring) {
    if (timingSafeEqual(preamble(psk, 'dialer', salt, nothing), bytes)) found ??= psk
  }
  return found === undefined ? undefined : { psk: found, salt }
}

/** Builds the listener's response. Its MAC covers both salts, which prevents replay. */
export function makeListenerPreamble(psk: Psk, dialerSalt: Uint8Array, salt: Uint8Array): Uint8Array {
  return preamble(psk, 'listener', salt, dialerSalt)
}

/** Verifies the listener's response and returns its salt, or undefined if verification fails. */
export function readListenerPreamble(
  psk: Psk,
  dialerSalt: Uint8Array,
  bytes: Uint8Array,
): Uint8Array | undefined {
  if (bytes.length !== preambleSizeBytes || bytes[0] !== version) return undefined
  const salt = Uint8Array.from(bytes.subarray(1, 1 + preambleSaltSizeBytes))
  return timingSafeEqual(preamble(psk, 'listener', salt, dialerSalt), bytes) ? salt : undefined
}

/** Derives a 32-byte per-connection key that binds the rest of the handshake to the PSK. */
export function deriveChannelKey(psk: Psk, dialerSalt: Uint8Array, listenerSalt: Uint8Array): Uint8Array {
  const salt = Buffer.concat([dialerSalt, listenerSalt])
  return deriveKey(psk, 'p2p-channel', { salt, context: nothing, sizeBytes: 32 })
}

function preamble(psk: Psk, role: string, salt: Uint8Array, otherSalt: Uint8Array): Uint8Array {
  if (salt.length !== preambleSaltSizeBytes)
    throw new RangeError(`the salt must be ${preambleSaltSizeBytes} bytes long`)
  const key = deriveKey(psk, 'p2p-preamble', { salt: nothing, context: Buffer.from(role), sizeBytes: 32 })
  const mac = createHmac('sha256', key).update(Uint8Array.of(version)).update(salt).update(otherSalt).digest()
  return Buffer.concat([Uint8Array.of(version), salt, mac.subarray(0, macSizeBytes)])
}
