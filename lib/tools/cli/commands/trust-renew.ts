import type { Command } from 'commander'
import type { RenewTrustResult } from '../../../cluster/trust/renew.ts'
import { type CliContext, examples } from '../context.ts'
import { formatTable, type OutputFormat, outputOption, print } from '../output.ts'

interface Options {
  readonly dir: string
  readonly days: number
  readonly output: OutputFormat
}

/** `starling trust renew` */
export function addTrustRenewCommand(
  trust: Command,
  context: CliContext,
  parseDays: (text: string) => number,
): void {
  trust
    .command('renew')
    .summary('Renew static node certificates')
    .description(
      'Renew certificates that "starling trust init" issued. Keys and identities do not change. Nodes that joined through a server renew automatically.',
    )
    .argument('<node...>', 'node name, or NAME=address,… to change its addresses')
    .requiredOption('--dir <dir>', 'directory created by "starling trust init"')
    .option('--days <days>', 'validity of the new certificates', parseDays, 365)
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(
        [
          'starling trust renew node-1 node-2 --dir trust',
          'Renew two nodes; then copy serving.crt and client.crt to each',
        ],
        ['starling trust renew node-1=192.0.2.9 --dir trust', 'Renew with a new address'],
      ),
    )
    .action(async (names: readonly string[], options: Options) => {
      const { parseNodeArgument } = await import('../../../cluster/trust/init.ts')
      const { renewTrust } = await import('../../../cluster/trust/renew.ts')
      const nodes = names.map(parseNodeArgument)
      print(context, options.output, await renewTrust({ ...options, nodes }), renewText)
    })
}

function renewText({ nodes, notAfterMs }: RenewTrustResult): string {
  return [
    formatTable(
      ['node', 'new files'],
      nodes.map(({ name, files }) => [name, files.join(', ')]),
    ),
    `The certificates are valid until ${new Date(notAfterMs).toISOString()}. Copy them to each node's trust directory; no restart is needed.\n`,
  ].join('')
}
