import { keptNamespace } from '../../../base/core/kept-image.ts'
import { imageKey } from '../../../base/core/store-view.ts'
import type { SessionContext } from './context.ts'
import { toStoreImage } from './listing.ts'
import { MetadataChanges } from './metadata-changes.ts'

/**
 * Polls for image changes made by containerd 1.7's transfer service (used by nerdctl and optionally `ctr`), which emits
 * no image events. The listing is skipped while the metadata database's mtime is unchanged.
 */
export class ImageNamePoller {
  readonly #context: SessionContext
  readonly #metadata: MetadataChanges

  constructor(context: SessionContext) {
    this.#context = context
    this.#metadata = new MetadataChanges(context.contentPath)
  }

  static isNeeded(version: string): boolean {
    return /^v?1\.7\./.test(version)
  }

  /**
   * Returns the images that were added, retagged or removed since they were last reported.
   * @throws StarlingError STORE_UNAVAILABLE
   */
  async changed(): Promise<{ readonly namespace: string; readonly name: string }[]> {
    const { client, namespaces, view } = this.#context
    if (!(await this.#metadata.take())) return []
    const existing = new Map<string, { namespace: string; name: string; target: string }>()
    // Kept copies never come from the transfer service.
    for (const namespace of namespaces.filter((one) => one !== keptNamespace)) {
      for (const message of await client.images(namespace)) {
        const image = toStoreImage(namespace, message, view)
        if (image !== undefined) existing.set(imageKey(namespace, image.name), image)
      }
    }
    const gone = [...view.images]
      .filter(([key, { kept }]) => !kept && !existing.has(key))
      .map(([, image]) => image)
    const fresh = [...existing].filter(([key, image]) => view.images.get(key)?.target !== image.target)
    return [...gone, ...fresh.map(([, image]) => image)]
  }
}
