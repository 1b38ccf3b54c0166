import { type Command, InvalidArgumentError, Option } from 'commander'
import { type Platform, parsePlatform } from '../../../base/core/platform.ts'
import { type CliContext, defaultConfigFile, examples } from '../context.ts'
import type { ExportOptions } from '../export-images.ts'
import { append, integerIn } from '../option-values.ts'

/** `starling export` */
export function addExportCommand(program: Command, context: CliContext): void {
  program
    .command('export')
    .description(
      "Write images from the cluster's own copies to an archive, without a registry. Loading a private image from an archive makes it public.\n\nWithout an image, kubectl starling export writes the images that a new node needs to start Starling and reach its peers.",
    )
    .argument('[image...]', 'reference with a tag or digest')
    .requiredOption('-o, --output <file>', '.tar file to write, or - for standard output', parseOutput)
    .option(
      '-f, --filename <file>',
      'list of images, or Kubernetes manifests; - for standard input (repeatable)',
      append,
    )
    .option('--include-skipped', 'also use the likely images in other fields of --filename')
    .option(
      '--in-use',
      'export every image that has run recently, and in a pod those of --startup; needs keepUsed',
    )
    .addOption(
      new Option('--running', 'like --in-use, but only the images of current containers').conflicts('inUse'),
    )
    .option('--startup', 'also export the images that a new node needs')
    .option('--skip-missing', 'omit the images that no node can serve, instead of failing')
    .option('--without-index', 'omit multi-platform indexes, as kind needs; this changes the digests')
    .option('--platform <os/arch>', "platform to export (default: the node's)", parseOnePlatform)
    .option('--attached <bytes>', 'set by kubectl starling: await input after this many bytes', integerIn(0))
    .option('--config <file>', 'configuration file', defaultConfigFile)
    .addHelpText(
      'after',
      examples(
        ['starling export alpine:3.20 --output alpine.tar', 'Export an image that any node holds'],
        ['kubectl starling export --output starling.tar', 'Write the archive for new nodes'],
        ['kubectl starling export --in-use --output recovery.tar', 'Prepare the recovery of a cluster'],
      ),
    )
    .action(async (names: readonly string[], options: ExportOptions) => {
      const { exportImages } = await import('../export-images.ts')
      await exportImages(names, options, context)
    })
}

/** K3s and RKE2 take an archive's format from its extension. */
function parseOutput(text: string): string {
  if (text === '-' || text.endsWith('.tar')) return text
  throw new InvalidArgumentError('Expected a name that ends in .tar, or -.')
}

function parseOnePlatform(text: string): Platform {
  const platform = parsePlatform(text)
  if (platform !== undefined && platform !== 'all') return platform
  throw new InvalidArgumentError('Expected one platform, such as linux/arm64.')
}
