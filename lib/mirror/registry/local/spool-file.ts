import { type FileHandle, open } from 'node:fs/promises'
import { type Spool, SpoolState } from '../../../base/core/spool.ts'
import type { LocalStore } from './local-store.ts'

/** Opens a spool's file for this thread. Undefined if the spool is gone. Never rejects. */
export async function openSpool(state: SpoolState, flags: 'r' | 'r+'): Promise<FileHandle | undefined> {
  const file = state.isDropped ? undefined : await open(state.spool.path, flags).catch(() => undefined)
  // The path of a dropped spool may name another file.
  return state.isDropped ? void file?.close().catch(() => {}) : file
}

/** Reads a spool by the blob's offsets, under the store's limits on concurrency and time. */
export class SpoolReader {
  readonly state: SpoolState
  readonly #store: Pick<LocalStore, 'run'>
  #file: Promise<FileHandle | undefined> | undefined
  #hasFailed = false

  constructor(spool: Spool, store: Pick<LocalStore, 'run'>) {
    this.state = new SpoolState(spool)
    this.#store = store
  }

  /** Whether the byte at this offset is in the file, or is going to be. */
  covers(offset: number): boolean {
    const { spool, end, isGrowing, phase } = this.state
    return !this.#hasFailed && phase !== 'corrupt' && offset >= spool.start && (offset < end || isGrowing)
  }

  /**
   * Returns the number of bytes read, or 0 if the spool is gone.
   * @throws a system error or StarlingError STORE_UNAVAILABLE, after which `target` must not be reused
   */
  async read(target: Uint8Array, offset: number): Promise<number> {
    const { state } = this
    const length = Math.min(target.length, state.end - offset)
    if (length <= 0) return 0
    this.#file ??= openSpool(state, 'r')
    const result = await this.#store.run(async () =>
      (await this.#file)?.read(target, 0, length, offset - state.spool.start),
    )
    this.#hasFailed = !result?.bytesRead
    return result?.bytesRead ?? 0
  }

  close(): void {
    this.#file?.then((file) => file?.close()).catch(() => {})
  }
}
