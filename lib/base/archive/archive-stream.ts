import { addAbortListener } from 'node:events'
import type { Readable } from 'node:stream'
import { StarlingError, systemErrorCode } from '../core/errors.ts'
import { invalidArchive } from './archive-error.ts'
import { ArchiveSource } from './archive-file.ts'

/** `docker save` writes nothing until it has prepared the complete archive. */
const idleTimeoutMs = 900_000

/** Reads an archive from a pipe. */
export class ArchiveStream extends ArchiveSource {
  readonly #stream: Readable
  readonly #chunks: AsyncIterator<Uint8Array>
  readonly #queue: Uint8Array[] = []
  #receivedBytes = 0

  /** @param path names the archive in errors */
  constructor(path: string, stream: Readable, signal?: AbortSignal) {
    super(path, 0)
    this.#stream = stream
    // The next read reports the error.
    stream.on('error', () => {})
    if (signal !== undefined) addAbortListener(signal, () => stream.destroy(signal.reason))
    this.#chunks = stream[Symbol.asyncIterator]()
  }

  override async prefetch(sizeBytes: number): Promise<void> {
    while (this.#receivedBytes - this.position < sizeBytes) {
      const { done, value } = await this.#receive()
      if (done) return
      if (value.length > 0) this.#queue.push(value)
      this.#receivedBytes += value.length
    }
  }

  async peek(sizeBytes: number): Promise<Uint8Array> {
    await this.prefetch(sizeBytes)
    if (this.#receivedBytes === 0)
      throw invalidArchive(this.path, 'empty', 'the archive is empty', 'check the command that wrote it')
    return Buffer.concat(this.#queue).subarray(0, sizeBytes)
  }

  async *pieces(): AsyncGenerator<Uint8Array> {
    for (await this.prefetch(1); this.#queue.length > 0; await this.prefetch(1)) yield this.nextSync()
  }

  nextSync(): Uint8Array {
    return this.took(this.#queue.shift() ?? new Uint8Array(0))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stream.destroy()
  }

  async #receive(): Promise<IteratorResult<Uint8Array>> {
    const broken = (why: string) =>
      invalidArchive(this.path, 'truncated', `${why} after byte ${this.#receivedBytes}`, 'repeat the import')
    const stalled = () =>
      this.#stream.destroy(broken(`no data arrived for ${idleTimeoutMs / 60_000} minutes`))
    const timer = setTimeout(stalled, idleTimeoutMs)
    try {
      return await this.#chunks.next()
    } catch (error) {
      throw error instanceof StarlingError ? error : broken(`the stream failed (${systemErrorCode(error)})`)
    } finally {
      clearTimeout(timer)
    }
  }
}
