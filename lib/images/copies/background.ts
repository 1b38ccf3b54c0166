// Kept copies and prefetches read from peers in the background. They are no pulls, and pause for them.

import { mirrorAccess } from '../../adapters/hosts-toml/mirror-access.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import type { DownloadPace } from './download.ts'
import { localMirror } from './mirror-client.ts'
import { type PeerContent, peerContent } from './peer-content.ts'

/** Marks their requests to the local mirror, and those of exports. */
export const backgroundRequestId = 'keep'
/** A pull shares its link with at most this much of a paused download: about three seconds at 10 Mbit/s. */
const pieceBytes = 4 * 2 ** 20

export type BackgroundReader = Pick<PeerContent, 'read'> & Disposable

export async function openBackgroundReader(
  config: NodeConfig,
  image: Omit<BlobName, 'digest'>,
  pace: DownloadPace,
  signal: AbortSignal,
): Promise<BackgroundReader> {
  const mirror = localMirror(() => mirrorAccess(config), signal)
  const pieces = { ...pace, sizeBytes: pieceBytes }
  const { read } = peerContent(mirror, image, { nextId: () => backgroundRequestId, pieces })
  return { read, [Symbol.dispose]: mirror[Symbol.dispose] }
}
