import { hash } from 'node:crypto'
import { readFully } from '../../../base/core/bounded.ts'
import { type ByteRange, rangeLength } from '../../../base/core/byte-range.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { BufferPool } from '../buffer-pool.ts'
import type { ClientResponse } from '../http/client-response.ts'
import type { BlobGuard, GuardRequest, LocalIntegrity } from '../integrity/local-integrity.ts'
import { blockSizeBytes, validPrefixLength } from '../integrity/local-map.ts'
import type { HotBlobs } from '../local/hot-blobs.ts'
import type { LocalBlob } from '../local/local-store.ts'
import type { Slabs } from '../local/slabs.ts'

export interface LocalSending extends Omit<GuardRequest, 'isWhole'> {
  readonly digest: Digest
  readonly blob: LocalBlob
  readonly range: ByteRange
  readonly out: ClientResponse
  readonly slabs: Slabs
  readonly hot: HotBlobs
  /** Undefined if verification is off. */
  readonly integrity: LocalIntegrity | undefined
  /** Called once, when the first bytes are in hand. */
  readonly begin: () => void
}

export interface LocalSent {
  /** The offset of the first unsent byte. It lies within the range if reading failed or the client disconnected. */
  readonly reached: number
  /** Sending stopped because the blob is corrupt. */
  readonly damaged: boolean
  /** Nothing was sent, because the blob is still being hashed. */
  readonly verifying?: true
}

/**
 * Sends a range of a local blob, stopping before any data known to be corrupt. Each read overlaps with the previous
 * write. Nothing is sent before `begin` is called.
 */
export async function sendLocalBlob(sending: LocalSending): Promise<LocalSent> {
  const { digest, blob, range, integrity, slabs } = sending
  const sizeBytes = rangeLength(range)
  if (blob.sizeBytes <= blockSizeBytes) return sendSmall(sending, slabs.small)
  const guard = await integrity?.guard(digest, blob, { ...sending, isWhole: sizeBytes === blob.sizeBytes })
  if (guard?.kind === 'verifying') return { reached: range.start, damaged: false, verifying: true }
  if (guard?.kind === 'damaged' || guard?.kind === 'unreadable')
    return { reached: range.start, damaged: guard.kind === 'damaged' }
  return slabs.use(sizeBytes, (pool) => sendSlabs(sending, pool, guard))
}

/** Reads a blob of at most one block and verifies its digest before sending it. */
async function sendSmall(sending: LocalSending, pool: BufferPool): Promise<LocalSent> {
  const { digest, blob, range, out, hot, integrity, begin } = sending
  const { stamp, sizeBytes } = blob
  const known = hot.get(digest)
  if (known?.stamp === stamp && known.bytes.length === sizeBytes && (known.checked || !integrity)) {
    integrity?.count('whole')
    begin()
    await out.write(known.bytes.subarray(range.start, range.end + 1))
    return { reached: range.end + 1, damaged: false }
  }
  const buffer = pool.take()
  const bytes = buffer.subarray(0, sizeBytes)
  let isShort = false
  try {
    isShort = (await readFully(blob, bytes, 0)) < sizeBytes
  } catch {
    // A timed-out read may still write to the buffer, so it is not recycled.
    return { reached: range.start, damaged: false }
  }
  const damaged = integrity !== undefined && (isShort || `sha256:${hash('sha256', bytes)}` !== digest)
  if (damaged) integrity.damaged(digest)
  else integrity?.count('whole')
  const sends = !damaged && !isShort && !out.signal.aborted
  if (sends) {
    hot.put(digest, { bytes, stamp, checked: integrity !== undefined })
    begin()
    await out.write(bytes.subarray(range.start, range.end + 1))
  }
  // When the client is gone, the connection may still hold the bytes.
  if (!out.signal.aborted) pool.give(buffer)
  return { reached: sends ? range.end + 1 : range.start, damaged }
}

async function sendSlabs(
  { digest, blob, range, out, integrity, begin }: LocalSending,
  pool: BufferPool,
  guard: BlobGuard | undefined,
): Promise<LocalSent> {
  let offset = range.start
  let damaged = false
  let writing: Promise<void> = Promise.resolve()
  while (offset <= range.end && !damaged && !out.signal.aborted) {
    // Checksums cover complete blocks, so reads are aligned to them.
    const from = offset - (offset % blockSizeBytes)
    const last = Math.min(blob.sizeBytes, Math.ceil((range.end + 1) / blockSizeBytes) * blockSizeBytes)
    const buffer = pool.take()
    let slab: Uint8Array
    try {
      const count = await readFully(blob, buffer.subarray(0, Math.min(buffer.length, last - from)), from)
      slab = buffer.subarray(0, count)
    } catch {
      // A timed-out read may still write to the buffer, so it is not recycled.
      break
    }
    let end = Math.min(from + slab.length, range.end + 1)
    if (guard?.kind === 'map') {
      const right = validPrefixLength(guard.local, from, slab)
      damaged = right < slab.length
      end = Math.min(end, from + right)
    } else if (guard?.kind === 'summing') {
      guard.builder.update(slab)
      const made = end > range.end ? guard.builder.finish() : undefined
      if (made !== undefined) integrity?.keep(made)
      else if (end > range.end) {
        damaged = true
        end = offset
      }
    }
    if (end <= offset || out.signal.aborted) {
      pool.give(buffer)
      break
    }
    if (!out.headSent) begin()
    await writing
    const chunk = slab.subarray(offset - from, end - from)
    offset = end
    writing = out.write(chunk).then(() => {
      // When the client is gone, the connection may still hold the bytes.
      if (!out.signal.aborted) pool.give(buffer)
    })
  }
  await writing
  if (damaged) integrity?.damaged(digest)
  // Finish hashing in the background, or every client that disconnects early would restart it.
  else if (offset <= range.end && guard?.kind === 'summing') {
    integrity?.inspect(digest)
  }
  return { reached: offset, damaged }
}
