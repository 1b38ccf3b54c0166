import { createHash } from 'node:crypto'
import type { BlobReader, GrowingBlob, ListedDownload, StoreStatus } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { SpoolState } from '../../base/core/spool.ts'
import { type FlightKey, keyText } from './planner/flight-key.ts'
import type { Progress } from './planner/messages.ts'

export interface DownloadStore {
  reader(): BlobReader
  status(): Pick<StoreStatus, 'state' | 'problem'>
  pollStalled?(): boolean
}

export type SpoolFinder = (digest: Digest) => SpoolState | undefined

/** A complete but uncommitted download up to this size is hashed, to learn whether it was corrupt. */
const maxVerifiedBytes = 4 * 2 ** 30
const readSizeBytes = 2 ** 20

/** Downloads of the local containerd, as its store shows them. They stay open while this node has a role. */
export class Downloads {
  readonly #store: DownloadStore
  readonly #spoolOf: SpoolFinder
  readonly #open = new Map<string, GrowingBlob>()
  readonly #listeners = new WeakMap<GrowingBlob, (() => void) | undefined>()
  readonly #verifications = new Map<string, Promise<Progress | undefined>>()
  #reader: BlobReader | undefined
  #isClosed = false

  /** @param spoolOf a spool's data counts as progress, because peers can read it */
  constructor(store: DownloadStore, spoolOf: SpoolFinder = () => undefined) {
    this.#spoolOf = spoolOf
    this.#store = store
  }

  /** The store may not know its content directory yet, so a missing download proves nothing. */
  get isStarting(): boolean {
    const { state, problem } = this.#store.status()
    return state === 'waiting' && problem === undefined
  }

  /**
   * Returns a download's progress, or undefined if it is missing, unreadable or abandoned. The state `wrong` means that
   * it was complete but failed its digest check. Never rejects.
   * @param needsContainerd false while the download waits for a peer, so that a stalled containerd would delay nothing
   */
  async look(key: FlightKey, needsContainerd = true): Promise<Progress | undefined> {
    const text = keyText(key)
    const running = this.#verifications.get(text)
    if (running !== undefined) return await running
    try {
      const known = this.#open.get(text)
      const blob = known ?? (await this.#openDownload(key))
      if (blob === undefined) return undefined
      // A watch makes further looks free, but costs more than the single look at a short download.
      if (known !== undefined) this.watch(key)
      const { state, reachedBytes, sizeBytes } = await blob.look()
      // A containerd that dies or stops leaves its downloads in place, where they look like those on a slow link.
      const isStalled = () => needsContainerd && this.#store.pollStalled?.() === true
      const isRunning = state === 'open' && this.#store.status().problem === undefined && !isStalled()
      const { phase, end = 0 } = this.#spoolOf(key.digest) ?? {}
      if (isRunning || state === 'done')
        return {
          state: phase === 'verified' ? 'done' : state,
          offset: Math.max(reachedBytes, end),
          sizeBytes,
        }
      const isWhole =
        state === 'gone' && sizeBytes !== undefined && sizeBytes > 0 && reachedBytes === sizeBytes
      if (isWhole && sizeBytes <= maxVerifiedBytes) return await this.#verify(key, blob, sizeBytes)
    } catch {
      // An unreadable download is treated as gone.
    }
    this.forget(key)
    return undefined
  }

  /** Watches a download that `look` has found. @param changed replaces any earlier listener */
  watch(key: FlightKey, changed?: () => void): void {
    const blob = this.#open.get(keyText(key))
    if (blob === undefined) return
    if (!this.#listeners.has(blob)) blob.watch?.(() => this.#listeners.get(blob)?.())
    this.#listeners.set(blob, changed ?? this.#listeners.get(blob))
  }

  /** Keeps nothing open after `close`: Node.js ends the process if it collects an open file handle. */
  async #openDownload(key: FlightKey): Promise<GrowingBlob | undefined> {
    const blob = this.#isClosed ? undefined : await this.#current().openGrowing?.(key.digest)
    if (blob === undefined) return undefined
    const text = keyText(key)
    if (this.#isClosed || this.#open.has(text)) await blob.close()
    else this.#open.set(text, blob)
    return this.#open.get(text)
  }

  /** Like `look`, but treats a download that is being hashed as gone instead of waiting. */
  async peek(key: FlightKey): Promise<Progress | undefined> {
    return this.#verifications.has(keyText(key)) ? undefined : await this.look(key)
  }

  /** Hashes the file, which is still open: a pull may also have been cancelled after its last byte. */
  async #verify(key: FlightKey, blob: GrowingBlob, sizeBytes: number): Promise<Progress | undefined> {
    const text = keyText(key)
    const known = this.#verifications.get(text)
    if (known !== undefined) return await known
    this.#open.delete(text)
    const verification = isWrong(blob, key.digest, sizeBytes)
      .catch(() => false)
      .then((wrong) => (wrong ? ({ state: 'wrong', offset: sizeBytes, sizeBytes } as const) : undefined))
    this.#verifications.set(text, verification)
    try {
      return await verification
    } finally {
      this.#verifications.delete(text)
      await blob.close().catch(() => {})
    }
  }

  /** Never rejects. */
  async list(): Promise<readonly ListedDownload[]> {
    return this.#isClosed ? [] : ((await this.#current().listGrowing?.()) ?? [])
  }

  /** Identifies containerd's current attempt at a download that `look` found. */
  attemptMs(key: FlightKey): number | undefined {
    return this.#open.get(keyText(key))?.attemptMs
  }

  forget(key: FlightKey): void {
    const text = keyText(key)
    const blob = this.#open.get(text)
    this.#open.delete(text)
    blob?.close().catch(() => {})
  }

  async close(): Promise<void> {
    this.#isClosed = true
    for (const blob of this.#open.values()) await blob.close().catch(() => {})
    this.#open.clear()
    await this.#reader?.close()
    this.#reader = undefined
  }

  #current(): BlobReader {
    this.#reader ??= this.#store.reader()
    return this.#reader
  }
}

async function isWrong(blob: GrowingBlob, digest: Digest, sizeBytes: number): Promise<boolean> {
  const hash = createHash('sha256')
  const buffer = new Uint8Array(Math.min(readSizeBytes, sizeBytes))
  for (let offset = 0; offset < sizeBytes;) {
    const count = await blob.read(buffer.subarray(0, Math.min(buffer.length, sizeBytes - offset)), offset)
    if (count === 0) return false
    hash.update(buffer.subarray(0, count))
    offset += count
  }
  return `sha256:${hash.digest('hex')}` !== digest
}
