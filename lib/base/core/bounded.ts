import type { BlobHandle } from './content-store.ts'

/** Runs `task` for each item with limited concurrency. After an error, it waits for the running tasks and rejects. */
export async function forEachBounded<T>(
  items: Iterable<T>,
  concurrency: number,
  task: (item: T) => Promise<void>,
): Promise<void> {
  const iterator = items[Symbol.iterator]()
  let failed = false
  const run = async (): Promise<void> => {
    for (let next = iterator.next(); next.done !== true && !failed; next = iterator.next()) {
      try {
        await task(next.value)
      } catch (error) {
        failed = true
        throw error
      }
    }
  }
  const outcomes = await Promise.allSettled(Array.from({ length: concurrency }, run))
  const rejected = outcomes.find((outcome) => outcome.status === 'rejected')
  if (rejected !== undefined) throw rejected.reason
}

/** Reads a stream to its end. Returns undefined, and closes the stream, if it exceeds the limit. */
export async function readAtMost(
  stream: AsyncIterable<Uint8Array>,
  maxSizeBytes: number,
): Promise<Buffer | undefined> {
  const chunks: Uint8Array[] = []
  let sizeBytes = 0
  for await (const chunk of stream) {
    sizeBytes += chunk.length
    if (sizeBytes > maxSizeBytes) return undefined
    chunks.push(chunk)
  }
  return Buffer.concat(chunks)
}

/** Fills `target` from a blob. Returns the number of bytes read, which is smaller only at the blob's end. */
export async function readFully(blob: Pick<BlobHandle, 'read'>, target: Uint8Array, offset = 0) {
  let filled = 0
  while (filled < target.length) {
    const count = await blob.read(target.subarray(filled), offset + filled)
    if (count === 0) break
    filled += count
  }
  return filled
}

/**
 * Removes the oldest entries until `maxEntries` remain. Use it instead of `createLru` for a collection that is small or is
 * read in insertion order.
 */
export function evictOldest<K>(entries: Map<K, unknown> | Set<K>, maxEntries: number): void {
  for (const key of entries.keys()) {
    if (entries.size <= maxEntries) return
    entries.delete(key)
  }
}
