import { type Command, InvalidArgumentError, Option } from 'commander'
import { isCopies } from '../../../base/archive/import-entries.ts'
import { type CliContext, defaultConfigFile, examples } from '../context.ts'
import { integerIn } from '../option-values.ts'
import { outputOption } from '../output.ts'
import type { PluginStep, StepOptions } from '../plugin/step.ts'

/** Adds the hidden commands that `kubectl starling import` and `remove` run in each pod. Their help is the plugin's. */
export function addPluginCommands(program: Command, context: CliContext): void {
  const plugin = program
    .command('plugin', { hidden: true })
    .helpCommand(false)
    .description('Run one step of a command of the kubectl plugin.')
    .addHelpText('after', examples(['starling plugin import --help', 'Show the options of an import']))

  const addSteps = (command: Command, load: () => Promise<Readonly<Record<string, PluginStep>>>) =>
    command
      .configureHelp({ commandUsage: () => `kubectl starling ${command.name()} ${command.usage()}` })
      .addOption(outputOption())
      .addOption(new Option('--config <file>', 'configuration file').default(defaultConfigFile).hideHelp())
      .addOption(new Option('--step <name>', 'step to run').makeOptionMandatory().hideHelp())
      .addOption(new Option('--id <id>', "ID of the plugin's run").makeOptionMandatory().hideHelp())
      .action(async (args: readonly string[], options: StepOptions) => {
        const { runStep } = await import('../plugin/step.ts')
        await runStep(await load(), { args, options, context })
      })

  addSteps(
    plugin
      .command('import')
      .summary('Import image archives into the cluster')
      .description(
        'Send Docker or OCI archives to one node, pin copies on others, and replace the tags on every node.',
      )
      .argument('[file...]', 'archive on this machine, or - for standard input')
      .option('--copies <count>', 'number of pinned copies, or all (default: as before, or 2)', parseCopies)
      .option(
        '--max-disk <percent>',
        'maximum disk usage after a copy (default: evictionPercent - 5)',
        integerIn(1, 100),
      )
      .option('--node <name>', 'node that receives the archives')
      .option('--repair [image]', 'restore all entries that the ConfigMap lacks, or declare one import again')
      .option('--platform <os/arch>', 'import only this platform')
      .option('--name <reference>', "name for an archive's single unnamed image")
      .addOption(new Option('--progress', 'show progress').hideHelp())
      .addOption(new Option('--size <bytes>', 'size of the archive').argParser(Number).hideHelp())
      .addHelpText(
        'after',
        examples(
          ['kubectl starling import images.tar.zst --copies 3', 'Keep three copies'],
          ['docker save app:dev | kubectl starling import -', 'Import a local build'],
          ['kubectl starling import --repair', 'Restore the ConfigMap starling-imports'],
        ),
      ),
    async () => (await import('../plugin/import-steps.ts')).importSteps,
  )
  addSteps(
    plugin
      .command('remove')
      .summary('Remove images from every node')
      .description(
        "Delete an image's names, pins and unused layers on every node. Running pods continue, and images that other tools have pinned stay.",
      )
      .argument('<image...>', 'reference with a tag or digest')
      .option('--node <name>', 'remove only the copy on this node')
      .option('--all-tags', 'remove all imported tags of the specified repositories')
      .addOption(
        new Option(
          '--all-builds',
          'remove every build of the tag, or of a repository without a tag',
        ).conflicts(['allTags', 'keepImage']),
      )
      .addOption(
        new Option('--keep-image', 'end the import and unpin its image, but do not delete it').conflicts(
          'node',
        ),
      )
      .option('--dry-run', 'only list the holders')
      .option('-y, --yes', 'delete the last copy of an import without confirmation')
      .addHelpText(
        'after',
        examples(
          ['kubectl starling remove app:dev', 'Remove an import'],
          ['kubectl starling remove app --all-tags', 'Remove every imported tag'],
          ['kubectl starling remove app:dev --keep-image', 'End an import, and leave its image on the nodes'],
        ),
      ),
    async () => (await import('../plugin/remove-steps.ts')).removeSteps,
  )
}

function parseCopies(text: string): string {
  if (isCopies(text)) return text
  throw new InvalidArgumentError('Expected a positive number, or all.')
}
