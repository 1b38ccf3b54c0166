import type { BlobReader, ContentStore } from '../../base/core/content-store.ts'
import { parseManifest } from '../../base/core/manifest.ts'
import { maxManifestSizeBytes } from '../../base/core/media-types.ts'
import type { OfferFilter } from '../../base/core/reference.ts'
import { listPulls, type PullStore } from '../../mirror/activity/image-pulls.ts'
import type { ImagePull } from '../../mirror/activity/pull-codec.ts'
import type { PullRecord } from '../../mirror/activity/pull-record.ts'
import type { WaitingPull } from '../../mirror/activity/pull-states.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'

/** A store keeps its readers until it stops, and closes them then. */
const readers = new WeakMap<ContentStore, BlobReader>()

/** Lists this node's running pulls, with their progress in its store. Never rejects. */
export async function localPulls(
  records: readonly PullRecord[],
  filter: OfferFilter,
  { store, catalog }: PeerNetwork,
  nowMs: number,
  waiting: readonly WaitingPull[],
): Promise<ImagePull[]> {
  const reader = readers.getOrInsertComputed(store, () => store.reader())
  try {
    const downloads = (await reader.listGrowing?.()) ?? []
    const view: PullStore = {
      downloads: new Map(downloads.map((download) => [download.digest, download])),
      async hasBlob(digest) {
        if (catalog.hasBlob(digest)) return true
        // The catalog learns of a committed layer a moment later, and progress must not fall meanwhile.
        const blob = await reader.open(digest)
        await blob?.close()
        return blob !== undefined
      },
      async manifest(digest) {
        const blob = await reader.open(digest)
        if (blob === undefined) return undefined
        const bytes = new Uint8Array(Math.min(blob.sizeBytes, maxManifestSizeBytes))
        const length = await blob.read(bytes, 0).finally(() => blob.close())
        return parseManifest(bytes.subarray(0, length))
      },
      resolve({ registry, repository, tag }) {
        const found = catalog.findTag(registry, repository, tag)
        return found.state === 'agreed' ? found.digest : undefined
      },
    }
    return await listPulls(records, filter, view, nowMs, waiting)
  } catch {
    // The status reports an unavailable store.
    return []
  }
}
