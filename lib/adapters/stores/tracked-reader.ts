import type { BigIntStats } from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import type { BlobHandle, BlobReader, GrowingBlob } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'

interface Closable {
  close(): Promise<void>
}

/**
 * Makes a reader own its handles: `close` closes them all, including those that are still being opened, and further
 * opens fail. Node.js ends the process if it collects an open file handle.
 */
export function trackHandles(reader: BlobReader): BlobReader {
  const handles = new Set<Closable>()
  let isClosed = false

  async function track<T extends Closable>(open: () => Promise<T | undefined>): Promise<T | undefined> {
    if (isClosed) throw closedError()
    const handle = await open()
    if (handle === undefined) return undefined
    if (isClosed) {
      await handle.close()
      throw closedError()
    }
    const close = handle.close.bind(handle)
    handle.close = () => {
      handles.delete(handle)
      return close()
    }
    handles.add(handle)
    return handle
  }

  const openGrowing = reader.openGrowing?.bind(reader)
  return {
    open: (digest: Digest) => track<BlobHandle>(() => reader.open(digest)),
    ...(openGrowing && { openGrowing: (digest: Digest) => track<GrowingBlob>(() => openGrowing(digest)) }),
    ...(reader.listGrowing && { listGrowing: reader.listGrowing.bind(reader) }),
    async close() {
      isClosed = true
      await Promise.allSettled([...handles].map((handle) => handle.close()))
      await reader.close()
    },
  }
}

export function closedError(): StarlingError {
  return new StarlingError('STORE_UNAVAILABLE', 'cannot open a blob because the reader is closed')
}

export function unreadable(digest: Digest, error: unknown): StarlingError {
  const reason = systemErrorCode(error) ?? String(error)
  return new StarlingError('STORE_UNAVAILABLE', `blob ${digest} cannot be read: ${reason}`, { cause: error })
}

/**
 * Takes over an open file. Undefined if it is not a regular one.
 * @param describe adds the facts that a store can derive from the file's times
 */
export async function fileBlob(
  file: FileHandle,
  digest: Digest,
  describe?: (stats: BigIntStats) => Partial<BlobHandle>,
): Promise<BlobHandle | undefined> {
  try {
    const stats = await file.stat({ bigint: true })
    if (!stats.isFile()) {
      await file.close()
      return undefined
    }
    return {
      sizeBytes: Number(stats.size),
      stamp: String(stats.mtimeNs),
      ...describe?.(stats),
      read: async (target, offset) => {
        if (target.length === 0) return 0
        try {
          const { bytesRead } = await file.read(target, 0, target.length, offset)
          return bytesRead
        } catch (error) {
          throw unreadable(digest, error)
        }
      },
      close: () => file.close(),
    }
  } catch (error) {
    await file.close()
    throw unreadable(digest, error)
  }
}
