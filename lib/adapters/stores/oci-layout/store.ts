// The content store adapter for an OCI image layout directory, for nodes without containerd. It rescans the directory
// after file system events and reports the differences.

import { resolve } from 'node:path'
import type { BlobReader, BlobSource, ContentStore, StoreStatus } from '../../../base/core/content-store.ts'
import { FollowedStore, type FollowedStoreOptions } from '../followed-store.ts'
import { createOciLayoutReader } from './blob-reader.ts'
import { LayoutWatch } from './layout-watch.ts'

export interface OciLayoutStoreOptions extends FollowedStoreOptions {
  /** The layout directory. It does not have to exist yet. */
  readonly path: string
}

export function createOciLayoutStore(options: OciLayoutStoreOptions): ContentStore {
  return new OciLayoutStore({ ...options, path: resolve(options.path) })
}

class OciLayoutStore extends FollowedStore implements ContentStore {
  readonly #options: OciLayoutStoreOptions
  #layout: LayoutWatch | undefined

  constructor(options: OciLayoutStoreOptions) {
    super('oci-layout', options, { firstMs: 100, maxMs: 5000 })
    this.#options = options
  }

  async audit(): Promise<void> {
    await this.#layout?.audit()
  }

  reader(): BlobReader {
    return this.own(createOciLayoutReader(this.source()))
  }

  source(): BlobSource & { kind: 'oci-layout' } {
    return { kind: 'oci-layout', path: this.#options.path }
  }

  protected async follow(signal: AbortSignal): Promise<void> {
    const layout = new LayoutWatch({
      ...this.#options,
      view: this.view,
      emit: (change) => this.emit(change),
      status: (version, problem) => this.setStatus('connected', version, problem),
    })
    this.#layout = layout
    try {
      await layout.run(signal)
    } finally {
      this.#layout = undefined
    }
  }

  /** Reports an empty store, because the content is unavailable without the layout. */
  protected async onUnavailable(wasConnected: boolean): Promise<void> {
    if (wasConnected) this.#options.metrics.count('starling_store_disconnects_total')
    if (this.view.images.size + this.view.blobs.size === 0) return
    await this.emit({ type: 'snapshot', images: [], blobs: [] }).catch(() => {})
  }

  protected logStatus({ state, version, problem }: StoreStatus): void {
    const { log, path } = this.#options
    const fields = { path, version, problem }
    if (state === 'waiting') log.warn(fields, 'the image layout is unavailable; retrying')
    else if (problem === undefined) log.info(fields, 'watching the image layout')
    else log.warn(fields, 'watching the image layout, but its index has a problem')
  }
}
