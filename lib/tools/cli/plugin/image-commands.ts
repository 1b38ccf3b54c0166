import { type Command, InvalidArgumentError, Option } from 'commander'
import { isCopies } from '../../../base/archive/import-entries.ts'
import { type CliContext, examples } from '../context.ts'
import { addCommand } from '../installer/commands.ts'
import { append, integerIn } from '../option-values.ts'
import { outputOption } from '../output.ts'
import type { ClusterImportOptions } from './import.ts'
import type { RehearseOptions } from './rehearse/command.ts'
import type { RemoveOptions } from './remove.ts'
import { type PluginSession, untilInterrupted } from './session.ts'

type WithNamespace<T> = T & { readonly namespace: string }

/** Adds `import`, `remove` and `rehearse`, which run steps in several pods. */
export function addImageCommands(
  program: Command,
  context: CliContext,
  kubectlOptions: readonly string[],
): void {
  const inCluster = (namespace: string, work: (session: PluginSession) => Promise<void>) =>
    untilInterrupted(context, async (signal) => {
      const { connect } = await import('../../cluster-installer/connect.ts')
      await work({ context, tools: (await connect(namespace, kubectlOptions, signal)).tools })
    })

  addCommand(
    program,
    'import',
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
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(
        ['kubectl starling import images.tar.zst --copies 3', 'Keep three copies'],
        ['docker save app:dev | kubectl starling import -', 'Import a local build'],
        ['kubectl starling import --repair', 'Restore the ConfigMap starling-imports'],
      ),
    )
    .action((files: readonly string[], options: WithNamespace<ClusterImportOptions>) =>
      inCluster(options.namespace, async (session) =>
        (await import('./import.ts')).importImages(session, files, options),
      ),
    )

  addCommand(
    program,
    'remove',
    "Delete an image's names, pins and unused layers on every node. Running pods continue, and images that other tools have pinned stay.",
  )
    .argument('<image...>', 'reference with a tag or digest')
    .option('--node <name>', 'remove only the copy on this node')
    .option('--all-tags', 'remove all imported tags of the specified repositories')
    .addOption(
      new Option('--all-builds', 'remove every build of the tag, or of a repository without a tag').conflicts(
        ['allTags', 'keepImage'],
      ),
    )
    .addOption(
      new Option('--keep-image', 'end the import and unpin its image, but do not delete it').conflicts(
        'node',
      ),
    )
    .option('--dry-run', 'only list the holders')
    .option('-y, --yes', 'delete the last copy of an import without confirmation')
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(
        ['kubectl starling remove app:dev', 'Remove an import'],
        ['kubectl starling remove app --all-tags', 'Remove every imported tag'],
        ['kubectl starling remove app:dev --keep-image', 'End an import, and leave its image on the nodes'],
      ),
    )
    .action((args: readonly string[], options: WithNamespace<Omit<RemoveOptions, 'args'>>) =>
      inCluster(options.namespace, async (session) =>
        (await import('./remove.ts')).removeImages(session, { ...options, args }),
      ),
    )

  addCommand(
    program,
    'rehearse',
    'List the workloads that would not start if their registries failed now. Changes nothing. Exits with 1 if a workload would fail, and otherwise with 3 if a result is unknown.',
  )
    .option('--workload-namespace <name>', 'test only this namespace; repeatable (default: all)', append)
    .option('--registry <host>', 'assume that only this registry fails; repeatable', append)
    .option('--node <name>', 'test only this node; repeatable', append)
    .option('-l, --selector <labels>', 'test only the nodes with these labels')
    .option('--read-data', 'also read and verify each blob once')
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(
        ['kubectl starling rehearse', 'Test every workload on every eligible node'],
        [
          'kubectl starling rehearse --workload-namespace shop --registry docker.io',
          'Test one namespace without Docker Hub',
        ],
      ),
    )
    .action((options: WithNamespace<RehearseOptions>) =>
      inCluster(options.namespace, async (session) =>
        (await import('./rehearse/command.ts')).rehearseOutage(session, options),
      ),
    )
}

function parseCopies(text: string): string {
  if (isCopies(text)) return text
  throw new InvalidArgumentError('Expected a positive number, or all.')
}
