import type { CatalogService } from '../core/cluster.ts'
import type { ContentStore, StoreChange } from '../core/content-store.ts'
import type { Digest } from '../core/digest.ts'
import type { PeerRpc } from '../core/messaging.ts'
import type { Service } from '../core/ports.ts'
import { ratesFile } from '../routing/rates/file.ts'
import { ImportedBlobs } from '../routing/rates/imported-blobs.ts'
import { RateService } from '../routing/rates/service.ts'
import { SourceJudge, type SourceJudgeOptions } from '../routing/source-judge.ts'
import type { PeerNetworkOptions } from './peer-network-parts.ts'

type Parts = Pick<
  SourceJudgeOptions,
  'catalog' | 'membership' | 'quarantine' | 'heard' | 'settings' | 'downloads'
>

export interface NodeSources {
  readonly judge: SourceJudge
  readonly rates: Service
  storeChanged(change: StoreChange): void
}

/**
 * Creates the `SourceJudge`, which chooses between peers and the registry, and the service that shares registry download
 * rates within the zone.
 */
export function createSources(
  { config, upstream, registryClient, clock, rng, log, metrics }: PeerNetworkOptions,
  {
    rpc,
    store,
    ...parts
  }: Parts & { readonly rpc: PeerRpc; readonly store: ContentStore; readonly catalog: CatalogService },
): NodeSources {
  const imported = new ImportedBlobs()
  const rates = new RateService({
    ...{ membership: parts.membership, clock, rpc, file: ratesFile(config.dataDir, log) },
    // The response must not reveal a blob that this node does not offer.
    originOf: async (registry, digest) =>
      parts.catalog.hasLocal(registry, digest)
        ? { isImported: imported.has(digest), downloadRate: await writeRate(store, digest) }
        : {},
  })
  const judge = new SourceJudge({
    ...{ ...parts, rates, clock, rng, metrics },
    isReachable: (registry) => upstream.isReachable(registry),
    checkAccess: (blob) => registryClient.blobAccess(blob),
    log: log.child({ part: 'sources' }),
  })
  return {
    judge,
    rates,
    storeChanged(change) {
      imported.storeChanged(change)
      judge.storeChanged(change)
    },
  }
}

/** The rate at which the store downloaded a blob, in bytes per second. Undefined if the store does not record it. */
async function writeRate(store: ContentStore, digest: Digest): Promise<number | undefined> {
  const reader = store.reader()
  try {
    const blob = await reader.open(digest)
    await blob?.close()
    return blob?.writtenInMs === undefined ? undefined : (blob.sizeBytes * 1000) / blob.writtenInMs
  } catch {
    return undefined
  } finally {
    await reader.close().catch(() => {})
  }
}
