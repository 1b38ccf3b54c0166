import type { LocalBlob } from '../local/local-store.ts'
import { finishBody } from './blob-answer.ts'
import { fromPeers, type PeerDeps } from './from-peers.ts'
import { sendOpenBlob } from './open-blob.ts'
import { fromLocalStore } from './reasons.ts'
import type { Needs } from './services.ts'
import { type BlobRequest, openLocal } from './sources.ts'

export type StoreDeps = Needs<'store' | 'integrity'> & PeerDeps

/** Serves a blob from the local store. If it is damaged or becomes unreadable, peers serve the rest. */
export async function fromStore(request: BlobRequest, services: StoreDeps): Promise<boolean> {
  const blob = await openLocal(request.exchange, services, request.found)
  if (blob === undefined) return false
  try {
    await send(request, services, blob)
  } finally {
    blob.close()
  }
  return true
}

async function send(request: BlobRequest, services: StoreDeps, blob: LocalBlob): Promise<void> {
  const { exchange, found } = request
  const { out } = exchange
  exchange.source = 'local'
  exchange.reason = fromLocalStore
  const integrity = services.limits.transfer.verify === 'full' ? services.integrity : undefined
  const sent = await sendOpenBlob(request, services, blob, integrity)
  if (sent === undefined) return
  const { reached, range, damaged } = sent
  if ((reached > range.end && !damaged) || out.signal.aborted) {
    finishBody(exchange)
    return
  }
  services.recentSizes.delete(found.digest)
  if (!damaged) services.control.missing(found.digest)
  const text = `the local copy is ${damaged ? 'damaged' : 'unreadable'} after ${reached - range.start} bytes`
  exchange.reason = { code: 'store-failed', text }
  const resume = { range: { start: reached, end: range.end }, sizeBytes: blob.sizeBytes }
  await fromPeers(out.headSent ? { ...request, resume } : request, services)
}
