// The store operations of `ImportReconciler`. A node without imports never loads them.

import { mirrorAccess } from '../../../adapters/hosts-toml/mirror-access.ts'
import type { ImportProgress } from '../../../base/archive/import-archive.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import type { DiskUsage } from '../../../base/core/disk-space.ts'
import { hostPlatform } from '../../../base/system/host-platform.ts'
import { withImportLock } from '../../copies/lock.ts'
import { withWriter } from '../../copies/writer.ts'
import { bundledTags } from '../bundled-tags.ts'
import type { BundledTag } from '../desired/bundles.ts'
import type { Change, LocalImports } from '../desired/plan.ts'
import { removeImage } from '../remove.ts'
import { runJob } from '../run-job.ts'
import { migratePins, needsMigration } from './migrate-pins.ts'
import { completeTarget, importsIn, storeBuild, unpinBuild } from './pins.ts'

/** The node's stop waits for a listing, and the next step repeats one that has failed. */
const lockTimeoutMs = 5_000

export interface ApplyOptions {
  readonly config: NodeConfig
  readonly disk: () => Promise<DiskUsage | undefined>
  readonly contentPath: string | undefined
  readonly signal: AbortSignal
  readonly onProgress: (progress: ImportProgress) => void
}

/** @param isDeclared whether the node has an entry for a name */
export function listLocal(
  { store, dataDir }: NodeConfig,
  isDeclared: (name: string) => boolean,
): Promise<LocalImports> {
  return withWriter(store, async (writer) => {
    const images = await writer.images()
    if (!needsMigration(images)) return importsIn(images)
    await withImportLock(dataDir, { signal: AbortSignal.timeout(lockTimeoutMs) }, () =>
      migratePins(writer, hostPlatform(), isDeclared),
    )
    return importsIn(await writer.images())
  })
}

export const listBundled = ({ store }: NodeConfig, names: readonly string[]): Promise<BundledTag[]> =>
  withWriter(store, (writer) => bundledTags(writer, names, hostPlatform()))

/** Only a download needs a worker thread. */
export function applyChange(
  change: Change,
  { config, disk, contentPath, signal, onProgress }: ApplyOptions,
): Promise<void> {
  const { store, dataDir } = config
  return withImportLock(dataDir, { signal }, async () => {
    if (change.type === 'remove') return void (await removeImage(config, change.name, change))
    await withWriter(store, async (writer) => {
      if (change.type === 'unpin') return unpinBuild(writer, change.build)
      if (await completeTarget(change, writer, hostPlatform()))
        return storeBuild(writer, change, hostPlatform())
      const job = { change, store, contentPath, mirror: mirrorAccess(config), disk: await disk() }
      await runJob(job, onProgress, signal)
    })
  })
}
