import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { createOpsClient } from '../../adapters/ops-client/client.ts'
import type { PodName } from '../../adapters/stores/containerd/pod-pins.ts'
import { type ArchiveImage, writeArchive } from '../../base/archive/write-archive.ts'
import { readConfig } from '../../base/config/config-files.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { formatPlatform, type Platform } from '../../base/core/platform.ts'
import { parseReference } from '../../base/core/reference.ts'
import { formatSize } from '../../base/core/units.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { attachedInput } from '../../images/export/attached-input.ts'
import { openExport } from '../../images/export/open-export.ts'
import { withoutIndex } from '../../images/export/plan-image.ts'
import { possiblyPrivate } from '../../images/export/private-images.ts'
import { saveArchive } from '../../images/export/save-archive.ts'
import type { CliContext } from './context.ts'
import { imagesInUse, listedImages } from './export-selection.ts'
import { interruptible } from './interrupt.ts'
import { formatTable, shortDigest, warnOnce } from './output.ts'
import { showWaiting } from './progress.ts'

export interface ExportOptions {
  readonly output: string
  readonly filename?: readonly string[]
  readonly includeSkipped?: true
  readonly inUse?: true
  readonly running?: true
  readonly startup?: true
  readonly skipMissing?: true
  readonly withoutIndex?: true
  readonly platform?: Platform
  /** The size of the list on standard input, in bytes. */
  readonly attached?: number
  readonly config: string
}

/** Runs `starling export`. The report goes to standard error, because standard output may carry the archive. */
export async function exportImages(
  names: readonly string[],
  options: ExportOptions,
  context: CliContext,
): Promise<void> {
  const { output, filename, running, inUse = running, platform = hostPlatform() } = options
  if (output === '-' && process.stdout.isTTY)
    throw new StarlingError('USAGE', 'standard output is a terminal', { hint: 'use --output FILE.tar' })
  using attached = options.attached === undefined ? undefined : attachedInput(process.stdin, options.attached)
  const given = [
    ...names.map(parseReference),
    ...(filename === undefined
      ? []
      : await listedImages(filename, context, { ...options, stdin: attached?.list })),
  ]
  const isStartup = options.startup || (inUse ? process.env.STARLING_POD_NAME : given.length === 0)
  const pod = isStartup ? ownPod() : undefined
  const config = await readConfig(options.config)
  const node = createOpsClient(config.ops.socket)
  const references = [
    ...given,
    ...(inUse ? await imagesInUse(node, context, running ? 'running' : 'inUse') : []),
  ]
  const request = { references, pod, platform, skipsMissing: options.skipMissing }
  await using found = await showWaiting('locating', openExport(config, request))
  const images = options.withoutIndex ? found.images.map(withoutIndex) : found.images

  context.note(imagesText(images, platform).trimEnd())
  warnOnce(context, 'skipped as missing', found.missing)
  const exposure = 'possibly private, but any pod can use an image from an archive without credentials'
  warnOnce(context, exposure, await possiblyPrivate(found.images, node))

  const archive = Readable.from(writeArchive(images), { objectMode: false })
  if (output === '-') {
    await pipeline(archive, process.stdout, { end: false })
    return await attached?.acknowledged()
  }
  const reason = () => new StarlingError('USAGE', 'the export was interrupted')
  await interruptible(reason, (signal) => showWaiting('exporting', saveArchive(output, archive, signal)))
  context.write(`Saved ${output}\n`)
}

/** @throws StarlingError USAGE outside the chart's pod */
function ownPod(): PodName {
  const { STARLING_POD_NAME: name, STARLING_POD_NAMESPACE: namespace } = process.env
  if (name && namespace) return { name, namespace }
  throw new StarlingError('USAGE', 'Starling needs no image to start on a standalone host', {
    hint: 'specify the images to export, or run kubectl starling export for a Helm release',
  })
}

function imagesText(images: readonly ArchiveImage[], wanted: Platform): string {
  const rows = images.map(({ name, aliases = [], platform = wanted, root, blobs }) => [
    [name, ...aliases].filter((one) => !one.includes('@')).join(', ') ||
      name.replace(root.digest, shortDigest),
    shortDigest(root.digest),
    formatPlatform(platform),
    formatSize(blobs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)),
  ])
  return formatTable(['image', 'digest', 'platform', 'size'], rows)
}
