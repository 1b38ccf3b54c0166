import type { Psk } from '../../base/core/credentials.ts'
import { maxDatagramSizeBytes } from '../../base/core/messaging.ts'
import { type PeerId, publicKeySizeBytes } from '../../base/core/peer-id.ts'
import { ed25519SignatureSizeBytes } from './key-signature.ts'
import { deriveKey, keyIdSizeBytes } from './keyring.ts'

/**
 * A datagram: header | AES-256-GCM of the content | tag. The header, authenticated but in the clear:
 * format (1), key id (4), sender's public key (32), boot salt (16), counter (8, big-endian).
 *
 * - `signed`: the content is signature | body. Every member can derive the key, so the signature proves the sender.
 * - `paired`: the content is the body. Only the sender and the recipient can derive the key, which proves the sender at a
 *   fraction of the CPU time. Nodes in FIPS mode cannot read it.
 */
export const datagramFormats = { signed: 1, paired: 2 } as const
export const bootSaltSizeBytes = 16
export const tagSizeBytes = 16

const counterSizeBytes = 8
const keyIdAt = 1
const publicKeyAt = keyIdAt + keyIdSizeBytes
const saltAt = publicKeyAt + publicKeySizeBytes
const counterAt = saltAt + bootSaltSizeBytes
export const headerSizeBytes = counterAt + counterSizeBytes

const envelopeSizeBytes = headerSizeBytes + tagSizeBytes
/** Space left after header, signature and tag. The body limit in lib/base/core is slightly lower. */
export const maxBodySizeBytes = maxDatagramSizeBytes - envelopeSizeBytes - ed25519SignatureSizeBytes

export function minDatagramSizeBytes(isPaired: boolean): number {
  return envelopeSizeBytes + (isPaired ? 0 : ed25519SignatureSizeBytes)
}

export interface DatagramHeader {
  readonly keyId: number
  readonly publicKey: Uint8Array
  readonly salt: Uint8Array
  readonly counter: number
}

const signatureContext = Buffer.from('starling/1/datagram\0')
const noncePrefix = Buffer.alloc(12 - counterSizeBytes)

export function writeHeader(header: DatagramHeader, isPaired = false): Buffer {
  const bytes = Buffer.allocUnsafe(headerSizeBytes)
  bytes[0] = isPaired ? datagramFormats.paired : datagramFormats.signed
  bytes.writeUInt32BE(header.keyId, keyIdAt)
  bytes.set(header.publicKey, publicKeyAt)
  bytes.set(header.salt, saltAt)
  bytes.writeUInt32BE(Math.floor(header.counter / 2 ** 32), counterAt)
  bytes.writeUInt32BE(header.counter % 2 ** 32, counterAt + 4)
  return bytes
}

/** Parses the header of a datagram of at least `minDatagramSizeBytes`. Key and salt are views into the input. */
export function readHeader(datagram: Buffer): DatagramHeader {
  return {
    keyId: datagram.readUInt32BE(keyIdAt),
    publicKey: datagram.subarray(publicKeyAt, saltAt),
    salt: datagram.subarray(saltAt, counterAt),
    counter: datagram.readUInt32BE(counterAt) * 2 ** 32 + datagram.readUInt32BE(counterAt + 4),
  }
}

/** Uses the counter as the nonce. This is safe because each key is unique to one sender and process start. */
export function nonceOf(header: Uint8Array): Uint8Array {
  return Buffer.concat([noncePrefix, header.subarray(counterAt, headerSizeBytes)])
}

export function signedText(header: Uint8Array, body: Uint8Array): Uint8Array {
  return Buffer.concat([signatureContext, header, body])
}

/** Derives the AES-256 key of signed datagrams for one combination of PSK, sender and boot salt. */
export function datagramKey(psk: Psk, publicKey: Uint8Array, salt: Uint8Array): Buffer {
  return deriveKey(psk, 'datagram', { salt, context: publicKey, sizeBytes: 32 })
}

/**
 * Derives the AES-256 key of paired datagrams. The order of the identities gives each direction its own key.
 * @param secret from `PairSecrets`
 */
export function pairedKey(
  psk: Psk,
  { from, to, salt, secret }: { from: PeerId; to: PeerId; salt: Uint8Array; secret: Uint8Array },
): Buffer {
  const context = Buffer.concat([Buffer.from(`${from}\0${to}\0`), secret])
  return deriveKey(psk, 'paired-datagram', { salt, context, sizeBytes: 32 })
}

export function keyIdOf(psk: Psk): number {
  return Number.parseInt(psk.id, 16)
}
