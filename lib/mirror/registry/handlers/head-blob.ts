import type { RequestSource } from '../../../base/core/lookup.ts'
import { mediaTypes } from '../../../base/core/media-types.ts'
import { isContainerd } from '../../../base/core/user-agent.ts'
import { askPeersForSize } from '../transfer/peer-head.ts'
import type { TransferDeps } from '../transfer/transfer-job.ts'
import { acceptRanges } from './blob-answer.ts'
import type { Reason } from './exchange.ts'
import { allHoldersFailed, fromLocalStore, fromPeersReason, peerNames } from './reasons.ts'
import { serveManifest } from './serve-manifest.ts'
import type { Needs } from './services.ts'
import { type BlobRequest, openLocal, peerPath } from './sources.ts'

export type HeadDeps = Needs<'control' | 'cache' | 'recentSizes' | 'store'> &
  TransferDeps &
  Parameters<typeof serveManifest>[1]

/** Responds with the blob's size, from a cache, the store or a peer. */
export async function headBlob({ exchange, name, found }: BlobRequest, services: HeadDeps): Promise<void> {
  const { digest } = found
  // If no host had the manifest a moment ago, containerd tries its digest under blobs/, and takes the response's media type.
  const { accept = '', 'user-agent': userAgent } = exchange.headers
  if (
    isContainerd(userAgent) &&
    accept.includes(mediaTypes.ociIndex) &&
    accept.includes(mediaTypes.ociManifest)
  )
    return serveManifest(exchange, services, { kind: 'manifest', name, digest })
  const respond = (sizeBytes: number, source: RequestSource, reason: Reason): void => {
    exchange.source = source
    exchange.reason = reason
    exchange.contentHead(digest, mediaTypes.octetStream, sizeBytes, acceptRanges)
    exchange.out.finish()
  }
  const known = services.cache.descriptor(digest)?.sizeBytes ?? services.recentSizes.get(digest)
  if (known !== undefined && found.guarded !== true) {
    respond(known, 'memory', { code: 'cached', text: 'from the size cache' })
    return
  }
  const blob = await openLocal(exchange, services, found)
  if (blob !== undefined) {
    blob.close()
    services.recentSizes.set(digest, blob.sizeBytes)
    respond(blob.sizeBytes, 'local', fromLocalStore)
    return
  }
  const path = peerPath('blobs', name, found)
  const question = { digest, path, candidates: found.candidates, signal: exchange.out.signal }
  const { sizeBytes, attempts } = await askPeersForSize(question, services)
  if (sizeBytes === undefined) {
    exchange.fail(allHoldersFailed(found, attempts, 'BLOB_UNKNOWN'))
    return
  }
  services.recentSizes.set(digest, sizeBytes)
  exchange.peers = peerNames(attempts)
  respond(sizeBytes, 'peer', fromPeersReason(found, attempts))
}
