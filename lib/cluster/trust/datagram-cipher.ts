import { createCipheriv, createDecipheriv, hash, type KeyObject, sign, verify } from 'node:crypto'
import type { LRUCache } from 'lru-cache'
import { evictOldest } from '../../base/core/bounded.ts'
import type { Keyring, Psk } from '../../base/core/credentials.ts'
import { ignoreErrors, StarlingError } from '../../base/core/errors.ts'
import { createLru } from '../../base/core/lru.ts'
import { maxDatagramSizeBytes } from '../../base/core/messaging.ts'
import { type PeerId, peerIdFromPublicKey } from '../../base/core/peer-id.ts'
import {
  bootSaltSizeBytes,
  type DatagramHeader,
  datagramFormats,
  datagramKey,
  headerSizeBytes,
  keyIdOf,
  maxBodySizeBytes,
  minDatagramSizeBytes,
  nonceOf,
  pairedKey,
  readHeader,
  signedText,
  tagSizeBytes,
  writeHeader,
} from './datagram-format.ts'
import { ed25519PublicKey, ed25519SignatureSizeBytes } from './key-signature.ts'
import type { PairSecrets } from './pair-secrets.ts'
import { ReplayWindow } from './replay-window.ts'

const cipherName = 'aes-256-gcm'
const cipherOptions = { authTagLength: tagSizeBytes }
/** Maximum number of datagrams per key, within AES-GCM's limits (NIST SP 800-38D §8.3). */
const defaultMaxCounter = 2 ** 32
const maxPeers = 20_000
/** Maximum number of boot salts, one per process start, tracked for each sender. */
const maxSaltsPerSender = 4

export interface DatagramCipherOptions {
  /** Raw 32 bytes of the Ed25519 public key. */
  readonly publicKey: Uint8Array
  readonly privateKey: KeyObject
  readonly keyring: () => Keyring
  /** 16 random bytes, generated at every process start to prevent nonce reuse. */
  readonly bootSalt: Uint8Array
  /** Number of datagrams to send before replacing the salt. */
  readonly maxCounter?: number
  /** Without it, every datagram is signed. */
  readonly secrets?: PairSecrets
}

/** Authenticates and encrypts outgoing datagrams synchronously. */
export class DatagramCipher {
  readonly #options: DatagramCipherOptions
  readonly #maxCounter: number
  readonly #self: PeerId
  #salt: Uint8Array
  #counter = 0
  /** The keys of the current salt and PSK. */
  #keys: { readonly psk: Psk; readonly signed: Buffer } | undefined
  readonly #pairedKeys = createLru<PeerId, Buffer>(maxPeers)

  /** @throws RangeError if the salt is not 16 bytes long */
  constructor(options: DatagramCipherOptions) {
    if (options.bootSalt.length !== bootSaltSizeBytes) {
      throw new RangeError(
        `the boot salt must be ${bootSaltSizeBytes} bytes long, not ${options.bootSalt.length}`,
      )
    }
    this.#options = options
    this.#self = peerIdFromPublicKey(options.publicKey)
    this.#salt = Uint8Array.from(options.bootSalt)
    this.#maxCounter = options.maxCounter ?? defaultMaxCounter
  }

  /**
   * @param recipient a peer that reads paired datagrams. Without it, the datagram is signed, and any member can open it.
   * @throws StarlingError FRAME_TOO_LARGE if the body exceeds `maxBodySizeBytes`
   */
  encrypt(body: Uint8Array, recipient?: PeerId): Uint8Array {
    if (body.length > maxBodySizeBytes) {
      const message = `datagram body of ${body.length} bytes exceeds the limit of ${maxBodySizeBytes} bytes`
      throw new StarlingError('FRAME_TOO_LARGE', message)
    }
    const { publicKey, privateKey } = this.#options
    const psk = this.#options.keyring()[0]
    const counter = this.#nextCounter()
    if (this.#keys?.psk.id !== psk.id) {
      this.#keys = { psk, signed: datagramKey(psk, publicKey, this.#salt) }
      this.#pairedKeys.clear()
    }
    const paired = recipient === undefined ? undefined : this.#pairedKey(psk, recipient)
    const isPaired = paired !== undefined
    const header = writeHeader({ keyId: keyIdOf(psk), publicKey, salt: this.#salt, counter }, isPaired)
    const cipher = createCipheriv(cipherName, paired ?? this.#keys.signed, nonceOf(header), cipherOptions)
    cipher.setAAD(header)
    const content = isPaired ? body : Buffer.concat([sign(null, signedText(header, body), privateKey), body])
    const ciphertext = cipher.update(content)
    cipher.final()
    return Buffer.concat([header, ciphertext, cipher.getAuthTag()])
  }

  #nextCounter(): number {
    if (this.#counter >= this.#maxCounter) {
      this.#salt = hash(
        'sha256',
        Buffer.concat([Buffer.from('starling/1/salt\0'), this.#salt]),
        'buffer',
      ).subarray(0, bootSaltSizeBytes)
      this.#counter = 0
      this.#keys = undefined
    }
    const counter = this.#counter
    this.#counter += 1
    return counter
  }

  #pairedKey(psk: Psk, to: PeerId): Buffer | undefined {
    const known = this.#pairedKeys.get(to)
    if (known !== undefined) return known
    const secret = this.#options.secrets?.with(to)
    const key = secret && pairedKey(psk, { from: this.#self, to, salt: this.#salt, secret })
    this.#pairedKeys.set(to, key)
    return key
  }
}

/** Reasons for dropping a datagram. Used as metric label values. */
export type DatagramRefusal =
  | 'truncated'
  | 'oversized'
  | 'version'
  | 'unknown-key'
  | 'unattested'
  | 'unsealed'
  | 'bad-signature'
  | 'replayed'

export type OpenedDatagram =
  | { readonly ok: true; readonly from: PeerId; readonly body: Uint8Array }
  | { readonly ok: false; readonly reason: DatagramRefusal }

export interface DatagramOpenerOptions {
  readonly keyring: () => Keyring
  readonly isAttested: (peerId: PeerId) => boolean
  /** This node's PeerId. Its own datagrams count as replays if they are reflected back to it. */
  readonly self?: PeerId
  /** Paired datagrams need this and `self`. */
  readonly secrets?: PairSecrets
  /** Maximum number of senders with cached keys and replay windows. The least recently seen is evicted. */
  readonly maxSenders?: number
}

/** The last key and the replay window for one run of a sender's process. */
interface Boot {
  readonly window: ReplayWindow
  key: DerivedKey
}

interface DerivedKey {
  readonly keyId: number
  readonly isPaired: boolean
  readonly bytes: Buffer
}

interface Sender {
  readonly peerId: PeerId
  /** Parsed for the first signed datagram. */
  publicKey: KeyObject | undefined
  /** Per-run state by boot salt, with the most recently seen last. */
  readonly boots: Map<string, Boot>
}

/**
 * Decrypts datagrams and authenticates their senders. Never throws. Cheap checks run first. State is stored only after
 * the sender is authenticated, so unauthenticated senders cannot evict members.
 *
 * Replay protection covers a sender's four latest boot salts and resets when this process restarts. Payloads must
 * therefore tolerate older replays, as SWIM does with sequence and incarnation numbers.
 */
export class DatagramOpener {
  readonly #options: DatagramOpenerOptions
  readonly #senders: LRUCache<string, Sender>
  #ring: { readonly from: Keyring; readonly byId: ReadonlyMap<number, Psk> } | undefined

  constructor(options: DatagramOpenerOptions) {
    this.#options = options
    this.#senders = createLru(options.maxSenders ?? maxPeers)
  }

  open(bytes: Uint8Array): OpenedDatagram {
    const isPaired = bytes[0] === datagramFormats.paired
    if (bytes.length < minDatagramSizeBytes(isPaired)) return refused('truncated')
    if (bytes.length > maxDatagramSizeBytes) return refused('oversized')
    if (!isPaired && bytes[0] !== datagramFormats.signed) return refused('version')
    const datagram = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
    const header = readHeader(datagram)
    // Counters above 2^53 lose precision, and no legitimate sender reaches them.
    if (!Number.isSafeInteger(header.counter)) return refused('replayed')
    const psk = this.#pskOf(header.keyId)
    if (psk === undefined) return refused('unknown-key')
    const senderId = textOf(header.publicKey)
    const known = this.#senders.get(senderId)
    const peerId = known?.peerId ?? peerIdFromPublicKey(header.publicKey)
    if (!this.#options.isAttested(peerId)) return refused('unattested')
    if (peerId === this.#options.self) return refused('replayed')
    const boot = known?.boots.get(textOf(header.salt))
    if (boot?.window.seen(header.counter) === true) return refused('replayed')

    const isCached = boot?.key.keyId === header.keyId && boot.key.isPaired === isPaired
    const key = isCached ? boot.key : this.#derive(psk, header, peerId, isPaired)
    const content = key && decrypt(datagram, key.bytes)
    if (key === undefined || content === undefined) return refused('unsealed')
    const sender = known ?? { peerId, publicKey: undefined, boots: new Map() }
    const body = isPaired ? content : verifiedBody(sender, datagram, content)
    if (body === undefined) return refused('bad-signature')

    if (known === undefined) this.#senders.set(senderId, sender)
    remember(sender, header, key)
    return { ok: true, from: peerId, body }
  }

  #derive(psk: Psk, header: DatagramHeader, from: PeerId, isPaired: boolean): DerivedKey | undefined {
    const { keyId, publicKey, salt } = header
    if (!isPaired) return { keyId, isPaired, bytes: datagramKey(psk, publicKey, salt) }
    const { self: to, secrets } = this.#options
    const secret = secrets?.with(from)
    if (to === undefined || secret === undefined) return undefined
    return { keyId, isPaired, bytes: pairedKey(psk, { from, to, salt, secret }) }
  }

  #pskOf(keyId: number): Psk | undefined {
    const from = this.#options.keyring()
    if (this.#ring?.from !== from) {
      this.#ring = { from, byId: new Map(from.map((psk) => [keyIdOf(psk), psk])) }
    }
    return this.#ring.byId.get(keyId)
  }
}

/** Returns the body of a signed datagram's content, or undefined if the signature is not the sender's. */
function verifiedBody(sender: Sender, datagram: Buffer, content: Buffer): Buffer | undefined {
  sender.publicKey ??= ignoreErrors(() => ed25519PublicKey(readHeader(datagram).publicKey))
  const signature = content.subarray(0, ed25519SignatureSizeBytes)
  const body = content.subarray(ed25519SignatureSizeBytes)
  const signed = signedText(datagram.subarray(0, headerSizeBytes), body)
  return sender.publicKey !== undefined && verify(null, signed, sender.publicKey, signature)
    ? body
    : undefined
}

function remember(sender: Sender, header: DatagramHeader, key: DerivedKey): void {
  const salt = textOf(header.salt)
  const boot = sender.boots.get(salt) ?? { window: new ReplayWindow(), key }
  boot.key = key
  boot.window.mark(header.counter)
  sender.boots.delete(salt)
  sender.boots.set(salt, boot)
  evictOldest(sender.boots, maxSaltsPerSender)
}

function decrypt(datagram: Buffer, key: Buffer): Buffer | undefined {
  const header = datagram.subarray(0, headerSizeBytes)
  const decipher = createDecipheriv(cipherName, key, nonceOf(header), cipherOptions)
  decipher.setAAD(header)
  decipher.setAuthTag(datagram.subarray(-tagSizeBytes))
  const opened = decipher.update(datagram.subarray(headerSizeBytes, -tagSizeBytes))
  try {
    decipher.final()
    return opened
  } catch {
    return undefined
  }
}

function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('latin1')
}

function refused(reason: DatagramRefusal): OpenedDatagram {
  return { ok: false, reason }
}
