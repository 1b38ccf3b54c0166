import { complete } from '../../base/core/compose.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { ContentStore, StoreChange } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import { parseManifest } from '../../base/core/manifest.ts'
import type { PeerRpc } from '../../base/core/messaging.ts'
import type { Service } from '../../base/core/ports.ts'
import { processCpuTimes } from '../../base/system/cpu-wait.ts'
import type { FlightsService } from '../flights/service.ts'
import { OwnLink } from '../routing/capacity/own-link.ts'
import { CapacityTests } from '../routing/capacity/service.ts'
import { ratesFile } from '../routing/rates/file.ts'
import { ImportedBlobs } from '../routing/rates/imported-blobs.ts'
import { RateService } from '../routing/rates/service.ts'
import type { ReadAhead } from '../routing/read-ahead.ts'
import { SourceSelector, type SourceSelectorOptions } from '../routing/source-selector.ts'
import { createManifestReader, type ManifestReader, type ManifestReaderOptions } from './manifest-reader.ts'
import type { PeerNetworkOptions } from './peer-network-parts.ts'
import { createReadAhead } from './read-ahead.ts'

type Parts = Pick<SourceSelectorOptions, 'catalog' | 'membership' | 'quarantine' | 'heard' | 'settings'> &
  Omit<ManifestReaderOptions, 'order' | 'onUnresponsive' | 'clock'> & {
    readonly rpc: PeerRpc
    readonly downloads: () => FlightsService
    readonly limits: () => Pick<NodeConfig, 'transfer' | 'diskLimits'>
  }

export interface NodeSources {
  readonly selector: SourceSelector
  readonly rates: Service
  readonly manifests: ManifestReader
  readonly readAhead: ReadAhead
  storeChanged(change: StoreChange): void
}

/**
 * Creates the `SourceSelector`, which chooses between peers and the registry, the service that shares registry download
 * rates within the zone, and the readers that use the selector's choices.
 */
export function createSources(options: PeerNetworkOptions, parts: Parts): NodeSources {
  const { config, upstream, registryClient, clock, rng, log, metrics } = options
  const { rpc, store } = parts
  const imported = new ImportedBlobs()
  const rates = new RateService({
    membership: parts.membership,
    clock,
    rpc,
    file: ratesFile(config.dataDir, log),
    // The response must not reveal a blob that this node does not offer.
    originOf: async (registry, digest) =>
      parts.catalog.hasLocal(registry, digest)
        ? { isImported: imported.has(digest), downloadRate: await writeRate(store, digest) }
        : {},
  })
  const sourcesLog = log.child({ part: 'sources' })
  const isDownloading = () => parts.downloads().hasRoles()
  const selector = new SourceSelector(
    complete(parts, {
      rates,
      capacity: new CapacityTests(complete(parts, { isDownloading, clock, log: sourcesLog })),
      ownLink: new OwnLink(complete(parts, { clock, log: sourcesLog })),
      clock,
      rng,
      metrics,
      isReachable: (registry) => upstream.isReachable(registry),
      sampleBlob: (blob, limits) => registryClient.sampleBlob(blob, limits),
      checkAccess: (blob) => registryClient.blobAccess(blob),
      cpuTimes() {
        const containerd = store.cpuTimes?.()
        const mirror = containerd && processCpuTimes()
        return containerd && mirror && { containerd, mirror }
      },
      seesDownloads: store.source().kind === 'containerd',
      isEmbeddedSource: ({ registry, digest }) =>
        options.settings.current().access?.hasEmbeddedMirror?.(registry) === true &&
        parts.catalog.findHolders(registry, digest, 1).peers.length > 0,
      async readManifest(digest) {
        const bytes = await manifests.readLocal(digest).catch(() => undefined)
        return bytes && parseManifest(bytes)
      },
      log: sourcesLog,
    }),
  )
  const manifests: ManifestReader = createManifestReader(
    complete(parts, {
      clock,
      order: (members) => selector.order(members),
      onUnresponsive(peerId) {
        selector.unresponsive(peerId)
        parts.membership.hint(peerId, 'stalled')
      },
    }),
  )
  return {
    selector,
    manifests,
    readAhead: createReadAhead(
      options,
      complete(parts, {
        sources: selector.sources,
        flights: parts.downloads,
      }),
    ),
    rates,
    storeChanged(change) {
      imported.storeChanged(change)
      selector.storeChanged(change)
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
