import { createPrivateKey, createPublicKey, diffieHellman, hash, type KeyObject } from 'node:crypto'
import { createLru } from '../../base/core/lru.ts'
import { type PeerId, publicKeyFromPeerId } from '../../base/core/peer-id.ts'

const maxPeers = 20_000
const keySizeBytes = 32
/** The field prime of both curves (RFC 7748 §4.1). */
const prime = 2n ** 255n - 19n
/** DER of a PKCS #8 key for X25519 up to the 32 bytes of the key (RFC 8410 §7). */
const x25519Pkcs8Prefix = Buffer.from('302e020100300506032b656e04220420', 'hex')

/**
 * The secret that this node shares with each peer: X25519 of the two Ed25519 identities, converted as in libsodium and age.
 * A PeerId contains the public key, so both sides derive the secret without a handshake, also after a restart.
 */
export class PairSecrets {
  readonly #keyDer: Buffer
  #privateKey: KeyObject | undefined
  readonly #secrets = createLru<PeerId, Buffer | false>(maxPeers)

  /** @param identityKey the Ed25519 private key */
  constructor(identityKey: KeyObject) {
    const seed = Buffer.from(identityKey.export({ format: 'jwk' }).d ?? '', 'base64url')
    // Ed25519's secret scalar (RFC 8032 §5.1.5), which X25519 clamps in the same way.
    const scalar = hash('sha512', seed, 'buffer').subarray(0, keySizeBytes)
    this.#keyDer = Buffer.concat([x25519Pkcs8Prefix, scalar])
  }

  /** Returns undefined for a key of low order, whose secret anyone could compute, and in FIPS mode, which lacks X25519. */
  with(peerId: PeerId): Buffer | undefined {
    let secret = this.#secrets.get(peerId)
    if (secret === undefined) {
      secret = this.#derive(peerId)
      this.#secrets.set(peerId, secret)
    }
    return secret || undefined
  }

  #derive(peerId: PeerId): Buffer | false {
    try {
      this.#privateKey ??= createPrivateKey({ key: this.#keyDer, format: 'der', type: 'pkcs8' })
      const x = montgomeryOf(publicKeyFromPeerId(peerId)).toString('base64url')
      const publicKey = createPublicKey({ key: { kty: 'OKP', crv: 'X25519', x }, format: 'jwk' })
      return diffieHellman({ privateKey: this.#privateKey, publicKey })
    } catch {
      return false
    }
  }
}

/** Maps an Ed25519 public key to X25519: u = (1 + y) / (1 - y) (RFC 7748 §4.1). The input is public, so timing leaks nothing. */
function montgomeryOf(publicKey: Uint8Array): Buffer {
  const y = BigInt.asUintN(255, BigInt(`0x${Buffer.from(publicKey).reverse().toString('hex')}`)) % prime
  const u = ((1n + y) * inverseOf((prime + 1n - y) % prime)) % prime
  return Buffer.from(u.toString(16).padStart(2 * keySizeBytes, '0'), 'hex').reverse()
}

/** The extended Euclidean algorithm. Zero maps to zero. */
function inverseOf(value: bigint): bigint {
  let [remainder, nextRemainder, factor, nextFactor] = [prime, value, 0n, 1n]
  while (nextRemainder !== 0n) {
    const quotient = remainder / nextRemainder
    ;[remainder, nextRemainder] = [nextRemainder, remainder - quotient * nextRemainder]
    ;[factor, nextFactor] = [nextFactor, factor - quotient * nextFactor]
  }
  return (factor + prime) % prime
}
