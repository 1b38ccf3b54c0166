import type { BigIntStats } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import type {
  BlobHandle,
  BlobReader,
  BlobSource,
  GrowingBlob,
  ListedDownload,
} from '../../../base/core/content-store.ts'
import { type Digest, parseDigest } from '../../../base/core/digest.ts'
import { systemErrorCode } from '../../../base/core/errors.ts'
import { blobPath, folderProblem, openFlags } from '../content-folder.ts'
import { closedError, fileBlob, trackHandles, unreadable } from '../tracked-reader.ts'
import type { GrpcBlobs } from './grpc-blobs.ts'
import { IngestFolder, type KnownIngests } from './ingest-folder.ts'
import { maskBytes, storedDigest } from './masked-blobs.ts'

type Source = BlobSource & { kind: 'containerd' }

/**
 * Reads blobs from containerd's content directory. If that is unknown or unreadable, the reader loads gRPC and uses the
 * API instead.
 * @param source a function if it can change, as it does when the store connects to containerd
 * @param known a cache that several readers share
 */
export function createContainerdReader(source: Source | (() => Source), known?: KnownIngests): BlobReader {
  return trackHandles(new ContainerdReader(typeof source === 'function' ? source : () => source, known))
}

class ContainerdReader implements BlobReader {
  readonly #source: () => Source
  readonly #known: KnownIngests | undefined
  #folder: IngestFolder | undefined
  #remote: Promise<GrpcBlobs> | undefined
  #isClosed = false

  constructor(source: () => Source, known: KnownIngests | undefined) {
    this.#source = source
    this.#known = known
  }

  get #ingests(): IngestFolder | undefined {
    const { contentPath } = this.#source()
    if (contentPath !== this.#folder?.contentPath)
      this.#folder = contentPath === undefined ? undefined : new IngestFolder(contentPath, this.#known)
    return this.#folder
  }

  async open(digest: Digest): Promise<BlobHandle | undefined> {
    const plain = await this.#openStored(parseDigest(digest))
    const storedAs = plain === undefined ? storedDigest(this.#source().masks, digest) : undefined
    const masked = storedAs && (await this.#openStored(storedAs))
    return masked ? withoutMask(masked) : plain
  }

  async #openStored(digest: Digest): Promise<BlobHandle | undefined> {
    const local = await this.#openFile(digest)
    return local === 'no-folder' ? (await this.#grpc()).open(digest) : local
  }

  async openGrowing(digest: Digest): Promise<GrowingBlob | undefined> {
    try {
      return await this.#ingests?.open(parseDigest(digest))
    } catch (error) {
      throw unreadable(digest, error)
    }
  }

  async listGrowing(): Promise<readonly ListedDownload[]> {
    return (await this.#ingests?.downloads().catch(() => undefined)) ?? []
  }

  async close(): Promise<void> {
    this.#isClosed = true
    const remote = await this.#remote
    remote?.close()
    this.#remote = undefined
  }

  async #openFile(digest: Digest): Promise<BlobHandle | undefined | 'no-folder'> {
    const { contentPath } = this.#source()
    if (contentPath === undefined) return 'no-folder'
    let file: FileHandle
    try {
      file = await open(blobPath(contentPath, digest), openFlags)
    } catch (error) {
      const code = systemErrorCode(error)
      if (code === 'EACCES') return 'no-folder'
      if (code === 'ENOENT' || code === 'ENOTDIR')
        return (await folderProblem(contentPath)) === undefined ? undefined : 'no-folder'
      // A symbolic link is not a blob.
      if (code === 'ELOOP') return undefined
      throw unreadable(digest, error)
    }
    return fileBlob(file, digest, (stats) => ({
      isModified: isWrittenAfterCommit(stats),
      writtenInMs: writeDurationMs(stats),
    }))
  }

  #grpc(): Promise<GrpcBlobs> {
    if (this.#isClosed) throw closedError()
    this.#remote ??= import('./grpc-blobs.ts').then(({ GrpcBlobs: Blobs }) => new Blobs(this.#source()))
    return this.#remote
  }
}

function withoutMask(file: BlobHandle): BlobHandle {
  const sizeBytes = Math.max(0, file.sizeBytes - maskBytes)
  return {
    ...file,
    sizeBytes,
    // The file was not necessarily written by a download.
    writtenInMs: undefined,
    read: (target, offset) => file.read(target.subarray(0, Math.max(0, sizeBytes - offset)), offset),
    close: () => file.close(),
  }
}

/** The time from the ingest's creation to the commit. Undefined if the file system does not record creation times. */
function writeDurationMs({ birthtimeMs, mtimeMs }: BigIntStats): number | undefined {
  return birthtimeMs > 0n && mtimeMs > birthtimeMs ? Number(mtimeMs - birthtimeMs) : undefined
}

/**
 * Containerd's commit sets the mtime explicitly and then changes the mode, so mtime and ctime differ. A later write makes them
 * equal. File systems that store whole seconds cannot show the difference.
 */
function isWrittenAfterCommit({ mtimeNs, ctimeNs }: BigIntStats): boolean {
  return mtimeNs === ctimeNs && mtimeNs % 1_000_000_000n !== 0n
}
