// The steps of an import that write to the receiving node's store.

import { importArchive } from '../../../../base/archive/import-archive.ts'
import { hostPlatform } from '../../../../base/system/host-platform.ts'
import { withImportLock } from '../../../../images/copies/lock.ts'
import { withWriter } from '../../../../images/copies/writer.ts'
import { cancelRun, unlessCancelled } from '../../../../images/import/cluster/cancel.ts'
import { importsClient } from '../../../../images/import/cluster/client.ts'
import { discardStaged, stagingPlan, withinDiskLimit } from '../../../../images/import/cluster/stage.ts'
import type { NewBuild } from '../../../../images/import/desired/placement.ts'
import { readPlatformOption, readStoredName } from '../../image-arguments.ts'
import type { PodStep } from './step.ts'

export const receive: PodStep<'receive'> = async (request, { config, stdin, note, progress }) => {
  const { id, path } = request
  const platform = readPlatformOption(request.platform ?? 'all')
  const name = request.name === undefined ? undefined : readStoredName(request.name)
  const builds: NewBuild[] = []
  const node = config.node.name
  const onWait = () => note(`waiting for another import on ${node}`)
  // Staged blobs are temporary, and may update a tag on a node above the limit for copies.
  const maxDiskPercent = Math.max(request.maxDisk ?? 0, config.diskLimits.eviction)
  const stage = (signal: AbortSignal) =>
    withWriter(config.store, (writer) => {
      const { disk } = importsClient(config.ops.socket)
      return importArchive({
        path,
        platform,
        name,
        signal,
        stream: stdin,
        hostPlatform: hostPlatform(),
        writer: withinDiskLimit(writer, node, disk, maxDiskPercent),
        plan: stagingPlan(config, id, builds),
        onProgress: progress,
      })
    })
  const { unnamed } = await unlessCancelled(config.dataDir, id, (signal) =>
    withImportLock(config.dataDir, { signal, onWait }, () => stage(signal)),
  )
  if (unnamed > 0) note(`${path}: skipped ${unnamed} unnamed ${unnamed === 1 ? 'image' : 'images'}`)
  for (const { name: listed, spellings } of builds)
    if (spellings) note(`${spellings} keeps its name on the nodes, and is listed as ${listed}`)
  return { staged: builds }
}

export const discard: PodStep<'discard'> = async ({ id }, { config }) => {
  await cancelRun(config.dataDir, id)
  await withImportLock(config.dataDir, {}, () =>
    withWriter(config.store, async (writer) => {
      await discardStaged(writer, id)
      // A step exits once its output is closed, so `receive` may have left a partial archive. A new transaction removes it.
      await (await writer.begin()).close()
    }),
  )
  return {}
}
