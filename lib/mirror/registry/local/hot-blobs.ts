import type { Digest } from '../../../base/core/digest.ts'
import { TtlCache } from './ttl-cache.ts'

const keptMs = 1000
const maxAsked = 256
const maxKeptBytes = 2 * 2 ** 20

export interface HotBlob {
  readonly bytes: Uint8Array
  /** `LocalBlob.stamp` of the file that they were read from. */
  readonly stamp: string
  /** The bytes were verified against the digest. */
  readonly checked: boolean
}

/**
 * Caches small blobs for a second once they are requested twice within a second. During a rollout every node requests
 * the same config, and a read through the thread pool costs more than encrypting 64 KiB.
 */
export class HotBlobs {
  readonly #asked = new TtlCache<Digest, true>(keptMs, { max: maxAsked })
  readonly #kept = new TtlCache<Digest, HotBlob>(keptMs, {
    maxSize: maxKeptBytes,
    sizeCalculation: ({ bytes }) => bytes.length + 256,
  })

  get(digest: Digest): HotBlob | undefined {
    return this.#kept.get(digest)
  }

  /** Copies the bytes, so the caller may reuse its buffer. */
  put(digest: Digest, blob: HotBlob): void {
    if (this.#asked.get(digest) !== true) this.#asked.set(digest, true)
    else this.#kept.set(digest, { ...blob, bytes: Uint8Array.from(blob.bytes) })
  }
}
