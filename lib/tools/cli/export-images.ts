import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { readNetworkImages } from '../../adapters/kubernetes/network-images.ts'
import { createPodClient } from '../../adapters/kubernetes/node-api.ts'
import { createOpsClient } from '../../adapters/ops-client/client.ts'
import type { PodName } from '../../adapters/stores/containerd/pod-pins.ts'
import { type ArchiveImage, writeArchive } from '../../base/archive/write-archive.ts'
import { readConfig } from '../../base/config/config-files.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import { formatPlatform, type Platform } from '../../base/core/platform.ts'
import { parseReference } from '../../base/core/reference.ts'
import { formatSize } from '../../base/core/units.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { attachedInput } from '../../images/export/attached-input.ts'
import { openExport } from '../../images/export/open-export.ts'
import { withoutIndex } from '../../images/export/plan-image.ts'
import { possiblyPrivate, withPublicNetwork } from '../../images/export/private-images.ts'
import { saveArchive } from '../../images/export/save-archive.ts'
import type { CliContext } from './context.ts'
import { imagesInUse, listedImages } from './export-selection.ts'
import { interruptible } from './interrupt.ts'
import { formatTable, printable, shortDigest, warnOnce } from './output.ts'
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

const networkHint = 'to add them, pass their names and --startup'
const listTimeoutMs = 30_000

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
  const network = pod === undefined ? [] : await networkImages(context)
  const request = { references, pod, network, platform, skipsMissing: options.skipMissing }
  await using found = await showWaiting('locating', openExport(config, request))
  const { images: complete, withheld } = await withPublicNetwork(found, node)
  const images = options.withoutIndex ? complete.map(withoutIndex) : complete

  context.note(imagesText(images, platform).trimEnd())
  warnOnce(context, 'skipped as missing', found.missing)
  const omission = `omitted as possibly private, although a new node's network needs them; ${networkHint}`
  warnOnce(context, omission, withheld)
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

/** Warns and returns none if the pod cannot list its node's pods, as with `public.duringOutage: false`. */
async function networkImages(context: Pick<CliContext, 'note'>): Promise<string[]> {
  try {
    const { NODE_NAME: node = '' } = process.env
    return await readNetworkImages(createPodClient(process.env), node, AbortSignal.timeout(listTimeoutMs))
  } catch (error) {
    const cause = printable(describeError(error))
    context.note(
      `warning: cannot find the images of kube-proxy and the network plugin: ${cause}; ${networkHint}`,
    )
    return []
  }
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
