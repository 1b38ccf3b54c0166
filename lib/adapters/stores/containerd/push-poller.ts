import type { Digest } from '../../../base/core/digest.ts'
import { pushMarkers, sameBlob } from '../../../base/core/store-view.ts'
import type { SessionContext } from './context.ts'
import { inspectBlobs } from './inspect.ts'
import { MetadataChanges } from './metadata-changes.ts'

/** Polls the source labels of local builds. A push adds them without an event, and the build then stops counting as an import. */
export class PushPoller {
  readonly #context: SessionContext
  readonly #metadata: MetadataChanges

  constructor(context: SessionContext) {
    this.#context = context
    this.#metadata = new MetadataChanges(context.contentPath)
  }

  get hasBuilds(): boolean {
    return this.#builds().next().done !== true
  }

  /**
   * Returns the blobs whose labels have changed since they were last reported.
   * @throws StarlingError STORE_UNAVAILABLE
   */
  async changed(): Promise<Digest[]> {
    const { blobs } = this.#context.view
    if (!(await this.#metadata.take())) return []
    const markers = new Set(this.#builds().flatMap(({ target }) => pushMarkers(target, blobs)))
    return [...(await inspectBlobs(this.#context, [...markers]))].flatMap(([digest, found]) => {
      const reported = blobs.get(digest)
      return typeof found === 'object' && reported !== undefined && !sameBlob(reported, found) ? [digest] : []
    })
  }

  #builds() {
    const { images, blobs } = this.#context.view
    const awaitsLabel = (digest: Digest) => {
      const blob = blobs.get(digest)
      return blob !== undefined && (blob.sources.length === 0 || blob.isUnsourcedInDocker)
    }
    return images
      .values()
      .filter(
        ({ imported, kept, target }) => !imported && !kept && pushMarkers(target, blobs).some(awaitsLabel),
      )
  }
}
