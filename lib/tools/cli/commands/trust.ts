import type { Command } from 'commander'
import { StarlingError } from '../../../base/core/errors.ts'
import type { InitTrustResult } from '../../../cluster/trust/init.ts'
import { type CliContext, examples } from '../context.ts'
import { append } from '../option-values.ts'
import { formatTable, type OutputFormat, outputOption, print } from '../output.ts'
import { addRotationCommands } from './rotation.ts'
import { addTrustRenewCommand } from './trust-renew.ts'
import { addTrustSecretCommand } from './trust-secret.ts'

interface Options {
  readonly dir: string
  readonly node: readonly string[]
  readonly days: number
  readonly output: OutputFormat
}

function parseDays(text: string): number {
  if (/^\d{1,6}$/.test(text)) return Number(text)
  throw new StarlingError('USAGE', `--days ${JSON.stringify(text)} is not a valid number of days`, {
    hint: 'for example --days 365',
  })
}

/** `starling trust init` */
export function addTrustCommands(program: Command, context: CliContext): void {
  const trust = program
    .command('trust')
    .helpCommand(false)
    .description('Create, renew and rotate the certificates and keys of a cluster.')
    .addHelpText(
      'after',
      examples([
        'starling trust init --dir trust --node node-1=192.0.2.1',
        'Create the trust files for a single node',
      ]),
    )

  addRotationCommands(trust, context)
  addTrustSecretCommand(trust, context)
  addTrustRenewCommand(trust, context, parseDays)

  trust
    .command('init')
    .summary('Create CAs and static node certificates')
    .description(
      'Create the certificates and keys for a cluster without a server. Copy DIR/NAME to each node as its trust directory, and keep DIR/ca off the nodes.\n\nAn existing CA is reused, and existing nodes are not changed.',
    )
    .requiredOption('--dir <dir>', 'output directory')
    .requiredOption(
      '--node <name[=address,…]>',
      'node name with its IP addresses and DNS names (repeatable)',
      append,
    )
    .option('--days <days>', 'validity of the node certificates', parseDays, 365)
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(
        [
          'starling trust init --dir trust --node node-1=192.0.2.1 --node node-2=192.0.2.2',
          'Create files for two nodes',
        ],
        [
          'starling trust init --dir trust --node node-3=node-3.example.com,2001:db8::3',
          'Add a node with the same CA',
        ],
      ),
    )
    .action(async (options: Options) => {
      const { initTrust, parseNodeArgument } = await import('../../../cluster/trust/init.ts')
      const nodes = options.node.map(parseNodeArgument)
      const result = await initTrust({ dir: options.dir, nodes, days: options.days })
      print(context, options.output, result, initText)
    })
}

function initText(result: InitTrustResult): string {
  const rows = result.nodes.map((node) => [node.name, node.state, node.dir, node.peerId ?? '-'])
  const until = new Date(result.notAfterMs).toISOString()
  return [
    formatTable(['node', 'result', 'directory', 'peer id'], rows),
    `The CA in ${result.authorityDir} was ${result.authority}; keep it off the nodes.\n`,
    result.nodes.some((node) => node.state === 'created')
      ? `New certificates are valid until ${until}.\n`
      : '',
  ].join('')
}
