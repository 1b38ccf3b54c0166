// Content stores report a node's images and read its blobs. There are two adapters: containerd and an OCI image layout
// directory.

import type { NodeConfig } from '../../base/core/config.ts'
import type { ContentStore } from '../../base/core/content-store.ts'
import { keptNamespace } from '../../base/core/kept-image.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import type { OfferFilter } from '../../base/core/reference.ts'

export interface StoreOptions {
  readonly config: NodeConfig
  readonly filter: OfferFilter
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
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
