import { scrypt, timingSafeEqual } from 'node:crypto'

/** Hex-encoded salt and scrypt hash of a secret (RFC 7914; N = 2^14, r = 8, p = 1). */
export interface SecretHash {
  readonly salt: string
  readonly hash: string
}

export const saltSizeBytes = 16
const hashSizeBytes = 32
const cost = { N: 2 ** 14, r: 8, p: 1 } as const
/** Dummy hash that makes an unknown entry take as long to reject as a wrong secret. */
const dummyHash: SecretHash = { salt: '00'.repeat(saltSizeBytes), hash: '00'.repeat(hashSizeBytes) }

/** Hashing takes about 50 ms in libuv's thread pool and 16 MiB of memory, so callers must limit concurrency. */
export async function hashSecret(secret: string, salt: Uint8Array): Promise<SecretHash> {
  const derived = await derive(secret, salt)
  return { salt: Buffer.from(salt).toString('hex'), hash: derived.toString('hex') }
}

/** Verifies a secret in constant time. If there is no stored hash, it takes equally long and returns false. */
export async function verifySecret(secret: string, kept: SecretHash | undefined): Promise<boolean> {
  const { salt, hash } = kept ?? dummyHash
  const derived = await derive(secret, Buffer.from(salt, 'hex'))
  const expected = Buffer.from(hash, 'hex')
  const equal = expected.length === hashSizeBytes && timingSafeEqual(derived, expected)
  return equal && kept !== undefined
}

function derive(secret: string, salt: Uint8Array): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    scrypt(secret, salt, hashSizeBytes, cost, (error, key) => (error === null ? resolve(key) : reject(error)))
  })
}
