// The steps of an import that write to the receiving node's store.

import { importArchive } from '../../../base/archive/import-archive.ts'
import { hostPlatform } from '../../../base/system/host-platform.ts'
import { withImportLock } from '../../../images/copies/lock.ts'
import { withWriter } from '../../../images/copies/writer.ts'
import { cancelRun, unlessCancelled } from '../../../images/import/cluster/cancel.ts'
import { importsClient } from '../../../images/import/cluster/client.ts'
import { formatMessage } from '../../../images/import/cluster/messages.ts'
import { discardStaged, stagingPlan, withinDiskLimit } from '../../../images/import/cluster/stage.ts'
import type { NewBuild } from '../../../images/import/desired/placement.ts'
import { readPlatformOption, readStoredName } from '../image-arguments.ts'
import { createProgressLine } from '../progress.ts'
import type { StepCall } from './step.ts'

/** Stages the archive on standard input. */
export async function receive({ args, options, config, context, stdin }: StepCall): Promise<void> {
  const [path = 'standard input'] = args.filter((file) => file !== '-')
  const platform = readPlatformOption(options.platform ?? 'all')
  const name = options.name === undefined ? undefined : readStoredName(options.name)
  const builds: NewBuild[] = []
  const node = config.node.name
  const line = createProgressLine(`${path} to ${node}`, options.progress)
  const onWait = () => context.note(`waiting for another import on ${node}`)
  // Staged blobs are temporary, and may update a tag on a node above the limit for copies.
  const maxDiskPercent = Math.max(options.maxDisk ?? 0, config.diskLimits.eviction)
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
        plan: stagingPlan(config, options.id, builds),
        onProgress: (progress) => line.show({ ...progress, totalBytes: options.size ?? 0 }),
      })
    })
  const { unnamed } = await unlessCancelled(config.dataDir, options.id, (signal) =>
    withImportLock(config.dataDir, { signal, onWait }, () => stage(signal)),
  ).finally(line.end)
  if (unnamed > 0) context.note(`${path}: skipped ${unnamed} unnamed ${unnamed === 1 ? 'image' : 'images'}`)
  for (const { name: listed, spellings } of builds)
    if (spellings) context.note(`${spellings} keeps its name on the nodes, and is listed as ${listed}`)
  for (const build of builds) context.write(formatMessage('build', build))
}

/** After a refusal or Ctrl-C: stops this run's step, and deletes its staged copies. */
export async function discard({ config, options }: StepCall): Promise<void> {
  await cancelRun(config.dataDir, options.id)
  await withImportLock(config.dataDir, {}, () =>
    withWriter(config.store, (writer) => discardStaged(writer, options.id)),
  )
}
