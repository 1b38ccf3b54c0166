// Content stores report a node's images and read its blobs. There are two adapters: containerd and an OCI image layout
// directory.

import type { NodeConfig } from '../../base/core/config.ts'
import type { ContentStore } from '../../base/core/content-store.ts'
import { keptNamespace } from '../../base/core/kept-image.ts'
import type { OfferFilter } from '../../base/core/reference.ts'
import type { FollowedStoreOptions } from './followed-store.ts'

export interface StoreOptions extends FollowedStoreOptions {
  readonly config: NodeConfig
  readonly filter: OfferFilter
}

/** Loads only the configured adapter, because gRPC alone costs 19 MiB of memory. */
export async function createStore(options: StoreOptions): Promise<ContentStore> {
  const { config, filter, clock, metrics } = options
  const log = options.log.child({ part: 'store' })
  if (config.store.type === 'containerd') {
    const { createContainerdStore } = await import('./containerd/store.ts')
    const namespaces = [...new Set([...config.store.namespaces, keptNamespace])]
    return createContainerdStore({ ...config.store, namespaces, filter, log, clock, metrics })
  }
  const { createOciLayoutStore } = await import('./oci-layout/store.ts')
  return createOciLayoutStore({ path: config.store.path, log, clock, metrics })
}
