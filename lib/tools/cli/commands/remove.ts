import type { Command } from 'commander'
import { advice } from '../../../base/core/advice.ts'
import { type CliContext, defaultConfigFile, examples, exitCodes } from '../context.ts'
import { formatTable, type OutputFormat, outputOption, print, printable } from '../output.ts'

interface Options {
  readonly config: string
  readonly allBuilds?: true
  readonly dryRun?: true
  readonly output: OutputFormat
}

/** `starling remove` */
export function addRemoveCommand(program: Command, context: CliContext): void {
  program
    .command('remove')
    .description("Delete an image's names, pins and unused layers on this node.")
    .argument('<image...>', 'reference with a tag or digest')
    .option('--config <file>', 'configuration file', defaultConfigFile)
    .option('--all-builds', 'remove every build of the tag, or of a repository without a tag')
    .option('--dry-run', 'only list the names')
    .addOption(outputOption())
    .addHelpText('after', examples(['starling remove app:dev', 'Remove an import']))
    .action((images: readonly string[], options: Options) => removeImages(images, options, context))
}

async function removeImages(given: readonly string[], options: Options, context: CliContext): Promise<void> {
  const { readBuildsArgument, readImageName, searchedName } = await import('../image-arguments.ts')
  const { readConfig } = await import('../../../base/config/config-files.ts')
  const { withImportLock } = await import('../../../images/copies/lock.ts')
  const { planRemoval } = await import('../../../images/import/name-plan.ts')
  const { findBuilds, findHoldings, removeImage } = await import('../../../images/import/remove.ts')
  const { forgetLost } = await import('../../../images/import/remove-kept.ts')
  const named = new Set(given.map(readImageName))
  const listed = new Set<string>()
  const config = await readConfig(options.config)
  for (const selection of options.allBuilds ? given.map(readBuildsArgument) : []) {
    const builds = await findBuilds(config, selection)
    if (builds.length > 0) named.delete(selection.image)
    for (const build of builds) listed.add(build)
  }
  const onWait = () => context.note('waiting for an import to finish')
  const results: { image: string; names: string[]; files: string[] }[] = []
  for (const image of named.union(listed)) {
    const holdings = await findHoldings(config, image)
    const names = options.dryRun
      ? [...new Set(holdings.flatMap(({ stored }) => planRemoval(image, stored).remove))]
      : await withImportLock(config.dataDir, { onWait }, () => removeImage(config, image))
    if (!options.dryRun) await forgetLost(config, image)
    if (names.length === 0 && holdings.some(({ isLost }) => isLost)) names.push(image)
    const files = [...new Set(holdings.flatMap((holding) => holding.files))]
    for (const file of files)
      context.note(printable(`warning: ${file} would restore ${image}; delete that file`))
    results.push({ image, names, files })
    const isPinned = holdings.some(({ stored }) => planRemoval(image, stored).isPinnedByOthers)
    if (isPinned) context.note(`warning: ${image} stays, because another tool has pinned it`)
    // The node, or a peer's removal, may delete a listed build before its turn.
    if (names.length > 0 || (listed.has(image) && !isPinned)) continue
    const searched = options.allBuilds ? searchedName(image, given) : image
    if (!isPinned)
      context.note(
        `starling: this node does not hold ${searched}; list the holders with ${advice.command('images')}`,
      )
    context.setExitCode(exitCodes.failed)
  }
  const rows = [...new Set(results.flatMap(({ names }) => names))].map((name) => [name])
  print(context, options.output, results, () =>
    rows.length === 0 ? '' : formatTable([options.dryRun ? 'would remove' : 'removed'], rows),
  )
}
