// The store operations of `ImportReconciler`. A node without imports never loads them.

import type { ImportProgress } from '../../../base/archive/import-archive.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import type { DiskUsage } from '../../../base/core/disk-space.ts'
import { hostPlatform } from '../../../base/system/host-platform.ts'
import { withImportLock } from '../../copies/lock.ts'
import { mirrorAddress } from '../../copies/mirror-address.ts'
import { withWriter } from '../../copies/writer.ts'
import type { Change, LocalImports } from '../desired/reconcile.ts'
import { removeImage } from '../remove.ts'
import { runJob } from '../run-job.ts'
import { completeTarget, detachBuild, listImports, storeBuild, unpinBuild } from './pins.ts'

export interface ApplyOptions {
  readonly config: NodeConfig
  readonly disk: () => Promise<DiskUsage | undefined>
  readonly signal: AbortSignal
  readonly onProgress: (progress: ImportProgress) => void
}

export function listLocal({ store }: NodeConfig): Promise<LocalImports> {
  return withWriter(store, (writer) => listImports(writer, hostPlatform()))
}

/** Only a download needs a worker thread. */
export function applyChange(
  change: Change,
  { config, disk, signal, onProgress }: ApplyOptions,
): Promise<void> {
  const { store, dataDir } = config
  return withImportLock(dataDir, { signal }, async () => {
    if (change.type === 'remove') return void (await removeImage(config, change.name, change))
    await withWriter(store, async (writer) => {
      if (change.type === 'unpin') return unpinBuild(writer, change.build)
      if (change.type === 'detach') return detachBuild(writer, change.build, hostPlatform())
      if (await completeTarget(change, writer, hostPlatform()))
        return storeBuild(writer, change, hostPlatform())
      await runJob({ change, store, mirror: mirrorAddress(config), disk: await disk() }, onProgress, signal)
    })
  })
}
