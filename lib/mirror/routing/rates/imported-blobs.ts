import type { StoreChange } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { importedImages } from '../../access/imported-images.ts'

/** The local blobs of imported images. Their registry may lack them, so peers must not try it. */
export class ImportedBlobs {
  readonly #digests = new Set<Digest>()

  has(digest: Digest): boolean {
    return this.#digests.has(digest)
  }

  storeChanged(change: StoreChange): void {
    if (change.type === 'snapshot') this.#digests.clear()
    if (change.type === 'blob-deleted') this.#digests.delete(change.digest)
    const reached = new Set(importedImages(change).map(({ digest }) => digest))
    if (reached.size === 0 || !('blobs' in change)) return
    const childrenOf = new Map(change.blobs.map(({ digest, children = [] }) => [digest, children]))
    for (const digest of reached) {
      const children = childrenOf.get(digest)
      if (children === undefined) continue
      this.#digests.add(digest)
      for (const child of children) reached.add(child)
    }
  }
}
