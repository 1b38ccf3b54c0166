import { constants, open } from 'node:fs/promises'
import { describeError, systemErrorCode } from '../core/errors.ts'
import type { Logger } from '../core/ports.ts'
import { replaceFile } from './replace-file.ts'
import { TaskQueue } from './task-queue.ts'

export interface StateFormat<T> {
  /** Plural description of the contents for log messages, such as "peers in quarantine". */
  readonly what: string
  readonly maxSizeBytes: number
  encode(state: T): string | Uint8Array
  /** @throws Error if the data is corrupt */
  decode(bytes: Buffer): T
}

/**
 * Best-effort persistence for non-essential state. The file is replaced atomically and ignored if corrupt. Repeated
 * write failures are logged once. No method throws.
 */
export class StateFile<T> {
  readonly #path: string
  readonly #format: StateFormat<T>
  readonly #log: Pick<Logger, 'warn'>
  readonly #writes = new TaskQueue()
  #failed = false

  constructor(path: string, format: StateFormat<T>, log: Pick<Logger, 'warn'>) {
    this.#path = path
    this.#format = format
    this.#log = log
  }

  /** Returns the saved state, or undefined if the file is missing or invalid. */
  async load(): Promise<T | undefined> {
    const { what, maxSizeBytes } = this.#format
    try {
      await using handle = await open(this.#path, constants.O_RDONLY | constants.O_NONBLOCK)
      const stats = await handle.stat()
      if (!stats.isFile()) throw new Error('not a regular file')
      if (stats.size > maxSizeBytes) throw new Error(`the file is too large (${stats.size} bytes)`)
      return this.#format.decode(await handle.readFile())
    } catch (error) {
      if (systemErrorCode(error) === 'ENOENT') return undefined
      const fields = { file: this.#path, reason: describeError(error) }
      this.#log.warn(fields, `the saved ${what} cannot be read and are discarded`)
      return undefined
    }
  }

  /** Queues a save. `state` is called when the write starts, so the latest state is saved. */
  save(state: () => T): Promise<void> {
    return this.#writes.run(() => this.#write(state))
  }

  /** Resolves when all queued saves have finished. */
  settled(): Promise<void> {
    return this.#writes.settled()
  }

  async #write(state: () => T): Promise<void> {
    try {
      await replaceFile(this.#path, this.#format.encode(state()))
      this.#failed = false
    } catch (error) {
      const fields = { file: this.#path, reason: describeError(error) }
      if (!this.#failed) {
        this.#log.warn(fields, `cannot save ${this.#format.what} to disk; continuing without persistence`)
      }
      this.#failed = true
    }
  }
}

/** Encodes a list as the field `key` of a JSON document with the version 1. */
export function jsonList<T>(
  key: string,
  isEntry: (value: unknown) => value is T,
  maxEntries = Number.POSITIVE_INFINITY,
) {
  return {
    encode: (list: readonly T[]) => `${JSON.stringify({ version: 1, [key]: list })}\n`,
    decode(bytes: Buffer): readonly T[] {
      const { version, [key]: list } = JSON.parse(bytes.toString('utf8'))
      if (version !== 1 || !Array.isArray(list) || list.length > maxEntries || !list.every(isEntry))
        throw new Error('the file is malformed or has an unknown version')
      return list
    },
  }
}
