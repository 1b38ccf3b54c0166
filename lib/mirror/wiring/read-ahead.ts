import { statfs } from 'node:fs/promises'
import type { CatalogService, MembershipService } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { DiskLimits } from '../../base/core/disk-space.ts'
import { createUnlinkedFile } from '../../base/system/unlinked-file.ts'
import { mapsPathOf } from '../registry/integrity/service.ts'
import { ReadAhead, type ReadAheadOptions } from '../routing/read-ahead.ts'
import type { SpoolFile } from '../routing/spools.ts'
import type { PeerNetworkOptions } from './peer-network-parts.ts'

/** `TMPFS_MAGIC` and `RAMFS_MAGIC`. Their files would count against the node's memory limit. */
const memoryFileSystems = [0x01021994, 0x858458f6]

interface Parts extends Pick<ReadAheadOptions, 'sources' | 'flights'> {
  readonly catalog: CatalogService
  readonly membership: MembershipService
  /** The current values, which a reload can change. */
  readonly limits: () => Pick<NodeConfig, 'transfer' | 'diskLimits'>
}

/** Connects the read-ahead to the data directory. */
export function createReadAhead(
  { config, clock, log, metrics }: PeerNetworkOptions,
  parts: Parts,
): ReadAhead {
  const { catalog, membership, limits, sources, flights } = parts
  const { dataDir } = config
  return new ReadAhead({
    sources,
    flights,
    clock,
    metrics,
    log,
    hasLocal: (registry, digest) => catalog.hasLocal(registry, digest),
    nameOf: (peerId) => membership.get(peerId)?.record.name,
    maxBytes: () => limits().transfer.readAheadBytes,
    async createFile(neededBytes) {
      const file = await createSpoolFile(dataDir, neededBytes, limits().diskLimits).catch(() => undefined)
      if (file === undefined)
        log.info(
          { dataDir, neededBytes },
          'a pull cannot read ahead, because the data directory lacks disk space',
        )
      return file
    },
  })
}

/** Undefined if the directory is in memory or lacks the space. @throws a system error */
export async function createSpoolFile(
  dataDir: string,
  neededBytes: number,
  limits?: DiskLimits,
): Promise<SpoolFile | undefined> {
  if (memoryFileSystems.includes((await statfs(dataDir)).type)) return undefined
  const file = await createUnlinkedFile(mapsPathOf(dataDir), neededBytes, limits)
  return file && { path: `/proc/self/fd/${file.fd}`, close: () => void file.close().catch(() => {}) }
}
