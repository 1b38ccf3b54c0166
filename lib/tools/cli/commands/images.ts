import type { Command } from 'commander'
import type { ImageView } from '../../../base/core/ops-view.ts'
import { outageReadiness } from '../../../base/core/outage-readiness.ts'
import { type CliContext, examples } from '../context.ts'
import { addNodeOptions, findNode, type NodeOptions } from '../find-node.ts'
import { fetchImagePages, fetchOutageReadiness, truncationNote } from '../lists.ts'
import { integerIn } from '../option-values.ts'
import { notReadyText } from '../outage-text.ts'
import {
  formatAge,
  formatTable,
  listSome,
  type OutputFormat,
  outputOption,
  print,
  shortDigest,
} from '../output.ts'
import { type StoreImagesOptions, showStoreImages, targetsLocalStore } from '../store-images.ts'

/** Maximum number of rows printed to a terminal. */
const maxTerminalRows = 1000

interface ImagesOptions {
  readonly output: OutputFormat
  readonly search?: string
  readonly local?: boolean
  readonly replicasBelow?: number
}

/** `starling images` */
export function addImagesCommand(program: Command, context: CliContext): void {
  addNodeOptions(program.command('images'))
    .description(
      'List the images in the cluster and the nodes that hold them. OFFLINE shows whether an image could be pulled without its registry.\n\n--pinned, --missing, --orphaned and --fix-labels work directly on the local content store and do not need a running node.',
    )
    .option('--search <word>', 'filter by name or digest')
    .option('--local', 'list only images on this node')
    .option(
      '--replicas-below <count>',
      'list only images with fewer complete copies than this',
      integerIn(1, 65_535),
    )
    .option('--pinned', 'list pinned images in the local store')
    .option('--missing', 'list incomplete images in the local store')
    .option('--orphaned', 'list imported images whose archive was removed from the images directory')
    .option('--fix-labels', 'add the labels that a pull sets to images loaded by ctr or nerdctl')
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(
        ['starling images', 'List all images'],
        ['starling images --replicas-below 2', 'Find images without a redundant copy'],
        ['starling images --local --output yaml', 'List local images with full digests'],
        ['starling images --orphaned', 'Find images left over from removed archives'],
      ),
    )
    .action(async (options: NodeOptions & StoreImagesOptions & ImagesOptions) => {
      if (targetsLocalStore(options)) {
        await showStoreImages(options, context)
        return
      }
      const node = await findNode(options)
      const { output, search, local = false, replicasBelow = Number.POSITIVE_INFINITY } = options
      const word = search?.toLowerCase() ?? ''
      const isWanted = (image: ImageView) =>
        (!local || image.local) &&
        copies(image) < replicasBelow &&
        (image.reference.toLowerCase().includes(word) || image.digest.includes(word))
      // The paginated API truncates holder lists, so JSON and YAML output use the full listing.
      if (output !== 'table') {
        print(context, output, (await node.images()).filter(isWanted), imagesText)
        return
      }
      const isTruncated = process.stdout.isTTY && !local && options.replicasBelow === undefined
      const found = await fetchImagePages(node, isTruncated ? maxTerminalRows : undefined, search)
      print(context, output, found.items.filter(isWanted), imagesText)
      const outage = search === undefined ? await fetchOutageReadiness(node) : undefined
      context.write(notReadyText(outage ?? outageReadiness(found.items)))
      if (isTruncated) context.write(truncationNote(found))
    })
}

function imagesText(images: readonly ImageView[]): string {
  const offline = images.some(({ withoutRegistry }) => withoutRegistry) ? ['offline'] : []
  const kept = images.some((image) => image.kept) ? ['kept', 'last use'] : []
  const rows = images.map((image) => [
    image.reference.replace(image.digest, shortDigest),
    shortDigest(image.digest),
    image.local ? 'yes' : 'no',
    String(image.holdersCount),
    image.whole === null ? '-' : String(copies(image)),
    listSome(image.holders, image.holdersCount),
    ...(kept.length > 0 ? keptCells(image) : []),
    ...offline.map(() => offlineCell(image)),
  ])
  return formatTable(
    ['reference', 'digest', 'local', 'nodes', 'complete', 'held by', ...kept, ...offline],
    rows,
  )
}

function keptCells({ kept }: ImageView): string[] {
  const lastUse = kept?.lastUsedAt
    ? `${formatAge(Math.max(0, Date.now() - Date.parse(kept.lastUsedAt)))} ago`
    : '-'
  return [String(kept?.by.length ?? 0), lastUse]
}

function offlineCell({ withoutRegistry }: ImageView): string {
  if (withoutRegistry === undefined) return '?'
  if (withoutRegistry.neededAtStartup && !withoutRegistry.pullable) return 'no: needed-at-startup'
  if (withoutRegistry.reason === 'namespaces') return 'yes: its namespaces, in an outage'
  if (withoutRegistry.reason === 'standalone-host') return 'yes: in an outage'
  return withoutRegistry.pullable ? 'yes' : `no: ${withoutRegistry.reason}`
}

/** Counts complete copies, or all holders if completeness is unknown. */
function copies(image: ImageView): number {
  return image.whole === null ? image.holdersCount : (image.wholeCount ?? image.whole.length)
}
