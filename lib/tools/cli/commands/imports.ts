import type { Command } from 'commander'
import { formatSize } from '../../../base/core/units.ts'
import { importsClient, type ListedImport } from '../../../images/import/cluster/client.ts'
import { type CliContext, examples } from '../context.ts'
import { addNodeOptions, findSocket, type NodeOptions } from '../find-node.ts'
import {
  formatAge,
  formatTable,
  listSome,
  type OutputFormat,
  outputOption,
  print,
  shortDigest,
} from '../output.ts'

/** `starling imports` */
export function addImportsCommand(program: Command, context: CliContext): void {
  addNodeOptions(program.command('imports'))
    .description('List the images of kubectl starling import, with their actual and wanted copies.')
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(['starling imports --output json', 'Include platforms and complete digests']),
    )
    .action(async (options: NodeOptions & { output: OutputFormat }) => {
      print(context, options.output, await importsClient(await findSocket(options)).list(), importsText)
    })
}

function importsText({ imports }: { imports: readonly ListedImport[] }): string {
  if (imports.length === 0) return 'no imports\n'
  const rows = imports.map((one) => [
    one.name,
    shortDigest(one.digest),
    formatAge(Date.now() - Date.parse(one.importedAt)),
    formatSize(one.sizeBytes),
    `${one.copies}/${one.wantedCopies}`,
    one.state,
    listSome(one.nodes) || '-',
  ])
  return formatTable(['image', 'digest', 'age', 'size', 'copies', 'state', 'pinned on'], rows)
}
