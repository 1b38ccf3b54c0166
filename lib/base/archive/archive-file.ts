import { createHash } from 'node:crypto'
import { constants, readSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { systemErrorCode } from '../core/errors.ts'
import { invalidArchive } from './archive-error.ts'

const pieceBytes = 2 ** 16

/** An archive that is read once, sequentially, and hashed while it is read. */
export abstract class ArchiveSource {
  readonly path: string
  /** 0 for a stream, whose size is unknown. */
  readonly sizeBytes: number
  /** How many bytes were read. */
  position = 0
  readonly #hash = createHash('sha256')

  constructor(path: string, sizeBytes: number) {
    this.path = path
    this.sizeBytes = sizeBytes
  }

  /** Returns the first bytes without advancing the read position. */
  abstract peek(sizeBytes: number): Promise<Uint8Array>
  abstract pieces(): AsyncGenerator<Uint8Array>
  /** Waits until `nextSync` can return this many bytes, or all that remain. */
  async prefetch(_sizeBytes: number): Promise<void> {}
  /** Reads the next chunk for a synchronous decoder. Returns an empty chunk at the end. */
  abstract nextSync(): Uint8Array

  /** Reads the rest and returns the archive's SHA-256 in hex. Call this only once. */
  async finish(): Promise<string> {
    for await (const _ of this.pieces());
    return this.#hash.digest('hex')
  }

  protected took(piece: Uint8Array): Uint8Array {
    this.position += piece.length
    this.#hash.update(piece)
    return piece
  }
}

export class ArchiveFile extends ArchiveSource {
  readonly #handle: FileHandle

  private constructor(path: string, handle: FileHandle, sizeBytes: number) {
    super(path, sizeBytes)
    this.#handle = handle
  }

  /** @throws StarlingError ARCHIVE_INVALID if the path is not a readable, non-empty regular file */
  static async open(path: string): Promise<ArchiveFile> {
    let handle: FileHandle | undefined
    try {
      // Without O_NONBLOCK the open of a named pipe would wait for a writer.
      handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK)
      const stats = await handle.stat()
      if (!stats.isFile())
        throw invalidArchive(path, 'not-a-file', 'not a regular file', 'specify a regular file')
      if (stats.size === 0) throw invalidArchive(path, 'empty', 'the file is empty')
      return new ArchiveFile(path, handle, stats.size)
    } catch (error) {
      await handle?.close()
      const code = systemErrorCode(error)
      if (code === undefined || !/^E[A-Z]+$/.test(code)) throw error
      const why = code === 'ENOENT' ? 'there is no such file' : `the file cannot be read (${code})`
      throw invalidArchive(
        path,
        code === 'ENOENT' ? 'missing' : 'unreadable',
        why,
        'check the path and its permissions',
        error,
      )
    }
  }

  async peek(sizeBytes: number): Promise<Uint8Array> {
    const bytes = new Uint8Array(sizeBytes)
    const { bytesRead } = await this.#handle.read(bytes, 0, sizeBytes, 0)
    return bytes.subarray(0, bytesRead)
  }

  async *pieces(): AsyncGenerator<Uint8Array> {
    for (;;) {
      const piece = new Uint8Array(pieceBytes)
      const { bytesRead } = await this.#handle.read(piece, 0, piece.length, this.position)
      if (bytesRead === 0) return
      yield this.took(piece.subarray(0, bytesRead))
    }
  }

  nextSync(): Uint8Array {
    const piece = new Uint8Array(pieceBytes)
    const bytesRead = readSync(this.#handle.fd, piece, 0, piece.length, this.position)
    return this.took(piece.subarray(0, bytesRead))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#handle.close()
  }
}
