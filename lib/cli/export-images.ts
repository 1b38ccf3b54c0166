import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { type ArchiveImage, writeArchive } from '../archive/write-archive.ts'
import { readConfig } from '../config/config-files.ts'
import { StarlingError } from '../core/errors.ts'
import { formatPlatform, type Platform } from '../core/platform.ts'
import { parseReference } from '../core/reference.ts'
import { formatSize } from '../core/units.ts'
import { openExport } from '../export/open-export.ts'
import { possiblyPrivate } from '../export/private-images.ts'
import { saveArchive } from '../export/save-archive.ts'
import { createOpsClient } from '../ops/client.ts'
import type { PodName } from '../stores/containerd/pod-pins.ts'
import { hostPlatform } from '../system/host-platform.ts'
import type { CliContext } from './context.ts'
import { formatTable, shortDigest } from './output.ts'
import { showWaiting } from './progress.ts'

export interface ExportOptions {
  readonly output: string
  readonly startup?: true
  readonly platform?: Platform
  readonly config: string
}

/** Runs `starling export`. The report goes to standard error, because standard output may carry the archive. */
export async function exportImages(
  names: readonly string[],
  options: ExportOptions,
  context: CliContext,
): Promise<void> {
  const { output, platform = hostPlatform() } = options
  if (output === '-' && process.stdout.isTTY)
    throw new StarlingError('USAGE', 'standard output is a terminal', { hint: 'use --output FILE.tar' })
  const references = names.map(parseReference)
  const pod = options.startup || names.length === 0 ? ownPod() : undefined
  const config = await readConfig(options.config)
  await using found = await showWaiting('locating', openExport(config, { references, pod, platform }))

  context.note(imagesText(found.images, platform).trimEnd())
  for (const name of await possiblyPrivate(found.images, createOpsClient(config.ops.socket)))
    context.note(`warning: ${name} may be private`)
  context.note(
    'Loading a private image from an archive makes it public: pods can then use it without credentials.',
  )

  const archive = Readable.from(writeArchive(found.images), { objectMode: false })
  if (output === '-') return await pipeline(archive, process.stdout, { end: false })
  const controller = new AbortController()
  const interrupt = () => controller.abort(new StarlingError('USAGE', 'the export was interrupted'))
  process.once('SIGINT', interrupt).once('SIGTERM', interrupt)
  try {
    await showWaiting('exporting', saveArchive(output, archive, controller.signal))
  } finally {
    process.off('SIGINT', interrupt).off('SIGTERM', interrupt)
  }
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

function imagesText(images: readonly ArchiveImage[], platform: Platform): string {
  const rows = images.map(({ name, root, blobs }) => [
    name.replace(root.digest, shortDigest),
    shortDigest(root.digest),
    formatPlatform(platform),
    formatSize(blobs.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)),
  ])
  return formatTable(['image', 'digest', 'platform', 'size'], rows)
}
