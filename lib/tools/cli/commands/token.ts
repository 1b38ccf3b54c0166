import { type Command, Option } from 'commander'
import { StarlingError } from '../../../base/core/errors.ts'
import { parseDurationMs } from '../../../base/core/units.ts'
import type { TokenRow } from '../../../cluster/supervisor/token-admin.ts'
import { type CliContext, examples } from '../context.ts'
import { addNodeOptions, findNode, type NodeOptions } from '../find-node.ts'
import { formatTable, type OutputFormat, outputOption, print } from '../output.ts'

interface CreatedToken {
  readonly id: string
  readonly usage: string
  readonly token: string
  readonly expiresAt: string | null
}

/** Returns the lifetime in milliseconds, or null for a token that never expires. */
function parseTtl(text: string): number | null {
  if (text === 'never') return null
  const durationMs = parseDurationMs(text)
  if (durationMs !== undefined && durationMs > 0) return durationMs
  throw new StarlingError('USAGE', `--ttl ${JSON.stringify(text)} is not a valid duration`, {
    hint: 'for example --ttl 24h, or never',
  })
}

/** `starling token create|list|delete` */
export function addTokenCommands(program: Command, context: CliContext): void {
  const token = program
    .command('token')
    .helpCommand(false)
    .description(
      'Manage the tokens that agents and servers use to join the cluster. Run these commands on a server.',
    )
    .addHelpText(
      'after',
      examples(
        ['starling token create --description rack-7', 'Create an agent token that is valid for 24 hours'],
        ['starling token list', 'List tokens'],
      ),
    )

  addNodeOptions(token.command('create'))
    .summary('Create a join token')
    .description('Create a join token. Its secret is shown only once.')
    .addOption(
      new Option('--ttl <duration>', 'token lifetime, or "never" for no expiry')
        .argParser(parseTtl)
        .default(86_400_000, '24h'),
    )
    .option('--description <text>', 'note on the purpose of the token', '')
    .addOption(
      new Option('--usage <usage>', 'role that the token grants').choices(['node', 'server']).default('node'),
    )
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(
        ['starling token create > token', "Create a file to use as an agent's tokenFile"],
        ['starling token create --usage server --ttl 1h', 'Create a token for an additional server'],
      ),
    )
    .action(
      async (
        options: NodeOptions & {
          ttl: number | null
          description: string
          usage: string
          output: OutputFormat
        },
      ) => {
        const { ttl: ttlMs, description, usage, output } = options
        const node = await findNode(options)
        const made = await node.admin<CreatedToken>('token-create', { usage, description, ttlMs })
        print(context, output, made, (value) => `${value.token}\n`)
        if (output === 'table')
          context.note(`valid until ${made.expiresAt ?? 'deleted'}; the token will not be shown again`)
      },
    )

  addNodeOptions(token.command('list'))
    .summary('List join tokens')
    .description('List all join tokens without their secrets.')
    .addOption(outputOption())
    .addHelpText('after', examples(['starling token list', 'Check which tokens are still valid']))
    .action(async (options: NodeOptions & { output: OutputFormat }) => {
      const rows = await (await findNode(options)).admin<TokenRow[]>('token-list')
      print(context, options.output, rows, (all) =>
        formatTable(
          ['id', 'usage', 'state', 'expires', 'description'],
          all.map((row) => [row.id, row.usage, row.state, row.expiresAt ?? 'never', row.description]),
        ),
      )
    })

  addNodeOptions(token.command('delete'))
    .summary('Delete a join token')
    .description('Delete a join token. Nodes that already joined with it are not affected.')
    .argument('<id>', 'token ID, as shown by "starling token list"')
    .addHelpText(
      'after',
      examples(['starling token delete abcdefghij', 'Prevent further joins with a token']),
    )
    .action(async (id: string, options: NodeOptions) => {
      await (await findNode(options)).admin('token-delete', { id })
      context.write(`${id}: deleted\n`)
    })
}
