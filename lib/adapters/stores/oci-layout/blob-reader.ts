import type { BigIntStats } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import type { BlobHandle, BlobReader, BlobSource } from '../../../base/core/content-store.ts'
import { type Digest, parseDigest } from '../../../base/core/digest.ts'
import { systemErrorCode } from '../../../base/core/errors.ts'
import { trackHandles, unreadable } from '../tracked-reader.ts'
import { blobPath, openFlags } from './layout.ts'

/** Reads blobs directly from the files of an OCI image layout. */
export function createOciLayoutReader(source: BlobSource & { kind: 'oci-layout' }): BlobReader {
  return trackHandles(new OciLayoutReader(source.path))
}

class OciLayoutReader implements BlobReader {
  readonly #path: string

  constructor(path: string) {
    this.#path = path
  }

  async open(digest: Digest): Promise<BlobHandle | undefined> {
    parseDigest(digest)
    let file: FileHandle | undefined
    try {
      file = await open(blobPath(this.#path, digest), openFlags)
      const stats = await file.stat({ bigint: true })
      if (stats.isFile()) return new FileBlob(file, stats, digest)
      await file.close()
      return undefined
    } catch (error) {
      const code = systemErrorCode(error)
      // ELOOP: a symbolic link is not a blob.
      if (file === undefined && (code === 'ENOENT' || code === 'ENOTDIR' || code === 'ELOOP'))
        return undefined
      await file?.close()
      throw unreadable(digest, error)
    }
  }

  async close(): Promise<void> {}
}

class FileBlob implements BlobHandle {
  readonly sizeBytes: number
  readonly stamp: string
  readonly #file: FileHandle
  readonly #digest: Digest

  constructor(file: FileHandle, stats: BigIntStats, digest: Digest) {
    this.#file = file
    this.sizeBytes = Number(stats.size)
    this.stamp = String(stats.mtimeNs)
    this.#digest = digest
  }

  async read(target: Uint8Array, offset: number): Promise<number> {
    if (target.length === 0) return 0
    try {
      return (await this.#file.read(target, 0, target.length, offset)).bytesRead
    } catch (error) {
      throw unreadable(this.#digest, error)
    }
  }

  async close(): Promise<void> {
    await this.#file.close()
  }
}
