import { type ByteRange, parseRangeHeader, rangeLength } from '../../../base/core/byte-range.ts'
import { type FoundSpool, progressIntervalMs } from '../../../base/core/lookup.ts'
import type { BufferPool } from '../buffer-pool.ts'
import { SpoolReader } from '../local/spool-file.ts'
import { bufferingShare } from '../transfer/plan/deadline.ts'
import { beginBody, finishBody, unsatisfiable } from './blob-answer.ts'
import type { Needs } from './services.ts'
import type { BlobRequest } from './sources.ts'
import { untilOnline } from './until-online.ts'

export type SpoolDeps = Needs<'control' | 'limits' | 'now' | 'slabs' | 'store'>

const spoolEnded = { code: 'requeued', text: 'containerd requests the rest again' } as const

/**
 * Serves containerd a layer that was read ahead, and follows the spool while it grows. If it stops, the body ends with FIN,
 * and containerd resumes at another source. Returns false if nothing was sent, after which the spool is not offered again.
 */
export async function fromSpool(request: BlobRequest<FoundSpool>, services: SpoolDeps): Promise<boolean> {
  const { exchange, found, rangeHeader } = request
  const { out } = exchange
  const { spool } = found
  const reader = new SpoolReader(spool, services.store)
  const asked = parseRangeHeader(rangeHeader, spool.sizeBytes)
  const range = typeof asked === 'object' ? asked : { start: 0, end: spool.sizeBytes - 1 }
  const begin = () => {
    exchange.source = 'peer'
    exchange.peers = found.peers
    exchange.reason = {
      code: 'shared-download',
      text: `read ahead from ${exchange.peers.join(', ') || 'a peer'}`,
    }
    beginBody(exchange, spool.digest, spool.sizeBytes, range, asked !== 'whole')
  }
  if (asked === 'unsatisfiable') unsatisfiable(exchange, spool.sizeBytes)
  else {
    const pool = services.slabs.poolFor(rangeLength(range), exchange.reserve)
    await send(request, services, { reader, range, pool, begin }).catch(() => reader.state.drop())
  }
  reader.state.isAttached = false
  reader.close()
  if (asked === 'unsatisfiable') return true
  if (!out.headSent) reader.state.drop()
  else {
    if (out.incomplete) await untilOnline(services.control, found.registry, out.signal)
    finishBody(exchange, reader.state.phase === 'corrupt' ? undefined : spoolEnded)
  }
  return out.headSent
}

async function send(
  { exchange: { out } }: BlobRequest<FoundSpool>,
  { now, limits }: SpoolDeps,
  {
    reader,
    range,
    pool,
    begin,
  }: { reader: SpoolReader; range: ByteRange; pool: BufferPool; begin: () => void },
): Promise<void> {
  const { state } = reader
  const bufferUntilMs = now() + limits.openBudgetMs * bufferingShare
  // A direct transfer can send its headers before containerd's timeout, even without data.
  const waitUntilMs = bufferUntilMs + progressIntervalMs
  const buffer = pool.take()
  for (let offset = range.start; offset <= range.end && !out.signal.aborted && reader.covers(offset);) {
    const changed = state.nextChange()
    const { isGrowing, isAttached } = state
    const end = Math.min(range.end + 1, state.releasedEnd(isAttached && now() < bufferUntilMs))
    if (end <= offset) {
      if (!isGrowing || !isAttached || (!out.headSent && now() >= waitUntilMs)) break
      await changed(progressIntervalMs)
      continue
    }
    const count = await reader.read(buffer.subarray(0, end - offset), offset)
    if (count === 0) break
    if (!out.headSent) begin()
    await out.write(buffer.subarray(0, count))
    offset += count
  }
  // When the client is gone, the connection may still hold the bytes.
  if (!out.signal.aborted) pool.give(buffer)
}
