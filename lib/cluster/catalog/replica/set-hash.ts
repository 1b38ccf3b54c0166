import { hash } from 'node:crypto'

/**
 * The set hash authenticates an inventory. It is a two-level Merkle tree: keys are split into 64 buckets by prefix,
 * each bucket hashes its sorted keys, and the root hashes the buckets. A change rehashes only the affected buckets. A
 * sum or XOR of hashes would be cheaper, but a relay could forge it (Wagner, "A Generalized Birthday Problem", 2002).
 */
export const bucketCount = 64
export const hashSizeBytes = 32
export const allBuckets: readonly number[] = Array.from({ length: bucketCount }, (_, bucket) => bucket)

/** The concatenated hashes of all buckets. An empty bucket is 32 zero bytes. */
export type BucketHashes = Uint8Array

const bucketContext = Buffer.from('starling bucket 1\n')
const rootContext = Buffer.from('starling set 1\n')

/** The bucket of a key with these first 32 bits. */
export function bucketOf(prefix: number): number {
  return prefix >>> 26
}

/** Hashes one bucket: the domain separator, the digest count, the digest keys and then the tag keys. */
export class BucketHasher {
  #buffer = Buffer.alloc(4096)
  #view = new DataView(this.#buffer.buffer, this.#buffer.byteOffset)
  #length = 0

  /** Begins a bucket. The number of digests is hashed too: a digest can't be passed off as a pair with the same key. */
  begin(digests: number): void {
    bucketContext.copy(this.#buffer)
    this.#length = bucketContext.length
    this.#view.setUint32(this.#length, digests)
    this.#length += 4
  }

  /** Appends a key. `write` must store its 32 bytes at the supplied offset. */
  add(write: (target: DataView, offset: number) => void): void {
    this.#reserve(hashSizeBytes)
    write(this.#view, this.#length)
    this.#length += hashSizeBytes
  }

  /** Writes the bucket's hash, or zeros if the bucket is empty. */
  finish(target: BucketHashes, bucket: number): void {
    const at = bucket * hashSizeBytes
    if (this.#length === bucketContext.length + 4) target.fill(0, at, at + hashSizeBytes)
    else target.set(hash('sha256', this.#buffer.subarray(0, this.#length), 'buffer'), at)
  }

  #reserve(bytes: number): void {
    if (this.#length + bytes <= this.#buffer.length) return
    const larger = Buffer.alloc(Math.max(this.#buffer.length * 2, this.#length + bytes))
    this.#buffer.copy(larger, 0, 0, this.#length)
    this.#buffer = larger
    this.#view = new DataView(larger.buffer, larger.byteOffset)
  }
}

/** The set hash of an inventory with these buckets. */
export function setHashOf(buckets: BucketHashes): Uint8Array {
  return hash('sha256', Buffer.concat([rootContext, buckets]), 'buffer')
}

export const emptySetHash: Uint8Array = setHashOf(new Uint8Array(bucketCount * hashSizeBytes))

/** Truncates each bucket hash to 8 bytes. This is enough to plan a fetch, but not to verify content. */
export function shortBucketHashes(buckets: BucketHashes): Uint8Array {
  const short = new Uint8Array(bucketCount * 8)
  for (let bucket = 0; bucket < bucketCount; bucket += 1) {
    short.set(buckets.subarray(bucket * hashSizeBytes, bucket * hashSizeBytes + 8), bucket * 8)
  }
  return short
}

/** The buckets in which two lists of short hashes differ. */
export function differingBuckets(a: Uint8Array, b: Uint8Array): number[] {
  const differing: number[] = []
  for (let bucket = 0; bucket < bucketCount; bucket += 1) {
    const at = bucket * 8
    for (let byte = at; byte < at + 8; byte += 1) {
      if (a[byte] !== b[byte]) {
        differing.push(bucket)
        break
      }
    }
  }
  return differing
}
