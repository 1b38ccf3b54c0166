import { readFully } from '../../../base/core/bounded.ts'
import type { BlobHandle, BlobReader, GrowingBlob } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { TaskQueue } from '../../../base/system/task-queue.ts'
import type { RegistryLimits } from '../limits.ts'
import { TtlCache } from './ttl-cache.ts'

export type LocalStoreLimits = Pick<RegistryLimits, 'maxReads' | 'storeTimeoutMs'>

/** A reference count, so that a replaced reader is closed after its last blob. */
interface ReaderUse {
  readonly reader: BlobReader
  users: number
  retired: boolean
}

/** An open handle shared by the requests for one blob. */
interface OpenBlob {
  readonly handle: BlobHandle
  readonly use: ReaderUse
  users: number
  isKept: boolean
}

/** Handles are cached this long, because open, stat and close each cost as much as reading a small blob. */
const keptMs = 1000
const maxKept = 64

/**
 * Reads the local content store. Concurrency is limited because the whole process shares libuv's thread pool, and
 * every operation has a timeout because a disk can hang.
 */
export class LocalStore {
  readonly #limits: LocalStoreLimits
  readonly #gate: TaskQueue
  #current: ReaderUse
  /** A deleted blob stays readable through its cached handle for at most `keptMs`. */
  readonly #kept = new TtlCache<Digest, OpenBlob>(keptMs, {
    max: maxKept,
    dispose: (blob) => {
      blob.isKept = false
      this.#closeUnused(blob)
    },
  })

  constructor(reader: BlobReader, limits: LocalStoreLimits) {
    this.#limits = limits
    this.#gate = new TaskQueue(limits.maxReads)
    this.#current = { reader, users: 0, retired: false }
  }

  /** Blobs that are open stay open. */
  setReader(reader: BlobReader): void {
    const old = this.#current
    this.#current = { reader, users: 0, retired: false }
    this.#kept.clear()
    this.#retire(old)
  }

  close(): void {
    this.#kept.clear()
    this.#retire(this.#current)
  }

  /** Undefined where the blob is not there. @throws StarlingError STORE_UNAVAILABLE */
  async open(digest: Digest): Promise<LocalBlob | undefined> {
    const kept = this.#kept.get(digest)
    if (kept !== undefined) return this.#share(digest, kept)
    const use = this.#current
    const handle = await this.#openWith(use, () => use.reader.open(digest))
    if (handle === undefined) return undefined
    const blob: OpenBlob = { handle, use, users: 0, isKept: use === this.#current }
    const shared = this.#share(digest, blob)
    if (blob.isKept) this.#kept.set(digest, blob)
    return shared
  }

  /** A blob that is being written; undefined if there is none. @throws StarlingError STORE_UNAVAILABLE */
  async openGrowing(digest: Digest): Promise<GrowingBlob | undefined> {
    const use = this.#current
    const blob = await this.#openWith(use, async () => use.reader.openGrowing?.(digest))
    if (blob === undefined) return undefined
    return {
      look: () => this.run(() => blob.look()),
      ...(blob.watch && { watch: blob.watch.bind(blob) }),
      read: (target, offset) => this.run(() => blob.read(target, offset)),
      close: async () => {
        this.#leave(use)
        await blob.close()
      },
    }
  }

  /** Runs another file operation under the same concurrency limit and timeout. @throws StarlingError STORE_UNAVAILABLE */
  run<T>(work: () => Promise<T>): Promise<T> {
    return this.#bounded(this.#gate.run(work))
  }

  /** The reader stays in use only if a blob is returned. One that opens after the timeout is closed. */
  async #openWith<T extends BlobHandle | GrowingBlob>(use: ReaderUse, open: () => Promise<T | undefined>) {
    let blob: T | undefined
    use.users++
    try {
      blob = await this.#bounded(this.#gate.run(open), (late) => void late?.close().catch(() => {}))
      return blob
    } finally {
      if (blob === undefined) this.#leave(use)
    }
  }

  #share(digest: Digest, blob: OpenBlob): LocalBlob {
    const { handle } = blob
    const forget = (): void => {
      if (this.#kept.peek(digest, { allowStale: true }) === blob) this.#kept.delete(digest)
    }
    blob.users++
    return new LocalBlob(handle, {
      read: async (target, offset) => {
        try {
          const count = await this.run(() => handle.read(target, offset))
          if (count === 0) forget()
          return count
        } catch (error) {
          forget()
          throw error
        }
      },
      onClose: () => {
        blob.users--
        this.#closeUnused(blob)
      },
    })
  }

  #closeUnused(blob: OpenBlob): void {
    if (blob.isKept || blob.users > 0) return
    void blob.handle.close().catch(() => {})
    this.#leave(blob.use)
  }

  #retire(use: ReaderUse): void {
    use.retired = true
    if (use.users === 0) void use.reader.close().catch(() => {})
  }

  #leave(use: ReaderUse): void {
    use.users--
    if (use.retired && use.users === 0) void use.reader.close().catch(() => {})
  }

  #bounded<T>(work: Promise<T>, onLate: (value: T) => void = () => {}): Promise<T> {
    const { storeTimeoutMs } = this.#limits
    return new Promise((resolve, reject) => {
      let late = false
      const timer = setTimeout(() => {
        late = true
        reject(
          new StarlingError(
            'STORE_UNAVAILABLE',
            `the content store did not respond within ${storeTimeoutMs} ms`,
          ),
        )
      }, storeTimeoutMs)
      work.then(
        (value) => {
          clearTimeout(timer)
          if (late) onLate(value)
          else resolve(value)
        },
        (error: unknown) => {
          clearTimeout(timer)
          reject(error as Error)
        },
      )
    })
  }
}

/** A blob of the local store that is open. */
export class LocalBlob {
  readonly sizeBytes: number
  /** `BlobHandle.stamp`; empty where the store has none. */
  readonly stamp: string
  /** See `BlobHandle.isModified`. */
  readonly isModified: boolean
  readonly #hooks: { read: BlobHandle['read']; onClose: () => void }
  #closed = false
  #users = 1

  constructor(
    handle: Pick<BlobHandle, 'sizeBytes' | 'stamp' | 'isModified'>,
    hooks: { read: BlobHandle['read']; onClose: () => void },
  ) {
    this.sizeBytes = handle.sizeBytes
    this.stamp = handle.stamp ?? ''
    this.isModified = handle.isModified ?? false
    this.#hooks = hooks
  }

  /** @throws StarlingError STORE_UNAVAILABLE when it takes too long: the target must not be used again then */
  read(target: Uint8Array, offset: number): Promise<number> {
    return this.#hooks.read(target, offset)
  }

  /** Reads the entire blob. Undefined if the file was truncated after it was opened. */
  async readAll(): Promise<Uint8Array | undefined> {
    const bytes = new Uint8Array(this.sizeBytes)
    return (await readFully(this, bytes)) === bytes.length ? bytes : undefined
  }

  /** Keeps the blob readable after `close`, until the returned function is called. Call it exactly once. */
  retain(): () => void {
    this.#users++
    return () => this.#release()
  }

  close(): void {
    if (this.#closed) return
    this.#closed = true
    this.#release()
  }

  #release(): void {
    if (--this.#users === 0) this.#hooks.onClose()
  }
}
