import type { FileHandle } from 'node:fs/promises'
import { LRUCache } from 'lru-cache'
import type { Digest } from '../../../base/core/digest.ts'
import { LocalBlob } from '../local/local-store.ts'

interface Kept {
  readonly file: FileHandle
  readonly sizeBytes: number
  users: number
  isKept: boolean
}

/** A client whose request was deferred retries within this time. */
const keptMs = 60_000
/** Each takes as much of the disk as its blob. */
const maxCopies = 2

/** Keeps verified copies of disputed blobs for the clients that wait for them. */
export class KeptCopies {
  readonly #kept = new LRUCache<Digest, Kept>({
    max: maxCopies,
    ttl: keptMs,
    ttlAutopurge: true,
    updateAgeOnGet: true,
    dispose: (copy) => {
      copy.isKept = false
      closeUnused(copy)
    },
  })

  has(digest: Digest): boolean {
    return this.#kept.has(digest)
  }

  put(digest: Digest, file: FileHandle, sizeBytes: number): void {
    this.#kept.set(digest, { file, sizeBytes, users: 0, isKept: true })
  }

  /** The caller must close the blob. Undefined if no copy is kept. */
  open(digest: Digest): LocalBlob | undefined {
    const copy = this.#kept.get(digest)
    if (copy === undefined) return undefined
    copy.users++
    return new LocalBlob(copy, {
      read: async (target, offset) => (await copy.file.read(target, 0, target.length, offset)).bytesRead,
      onClose: () => {
        copy.users--
        closeUnused(copy)
      },
    })
  }

  close(): void {
    this.#kept.clear()
  }
}

function closeUnused({ file, users, isKept }: Kept): void {
  if (!isKept && users === 0) void file.close().catch(() => {})
}
