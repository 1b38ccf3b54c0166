import { type Command, Option } from 'commander'
import { advice } from '../../../base/core/advice.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { canonicalRegistry } from '../../../base/core/reference.ts'
import type { DeclaredOutage } from '../../../mirror/access/declared-outages.ts'
import { type CliContext, examples } from '../context.ts'
import { addNodeOptions, findNode, type NodeOptions } from '../find-node.ts'
import { parseDuration } from '../option-values.ts'
import { formatTable, type OutputFormat, outputOption, print } from '../output.ts'

const defaultMs = 3_600_000

interface Options extends NodeOptions {
  readonly output: OutputFormat
  readonly for?: number
  readonly end?: true
}

/** `starling outage` */
export function addOutageCommand(program: Command, context: CliContext): void {
  addNodeOptions(program.command('outage'))
    .description(
      'Declare a registry down on every node, or list the declarations. If a pull then fails at that registry, a Kubernetes namespace gets the private builds that it has run, even with a revoked secret, and any pod gets the public images that the registry has withdrawn.',
    )
    .argument('[registry]', 'host and any port')
    .option('--for <duration>', 'duration, up to 7d (default: 1h)', parseDuration)
    .addOption(new Option('--end', 'end the declaration').conflicts('for'))
    .addOption(outputOption())
    .addHelpText('after', examples(['starling outage registry.example.com --for 2h', 'Declare an outage']))
    .action(async (given: string | undefined, options: Options) => {
      if (given === undefined && (options.end || options.for !== undefined))
        throw new StarlingError('USAGE', 'specify a registry', {
          hint: `see ${advice.command('outage --help')}`,
        })
      const registry =
        given === undefined ? given : canonicalRegistry(given.toLowerCase().replace(/^https?:\/\/|\/$/g, ''))
      const node = await findNode(options)
      const forMs = options.end ? 0 : (options.for ?? defaultMs)
      const { outages } = await node.admin<{ outages: DeclaredOutage[] }>('outage-declare', {
        registry,
        forMs,
      })
      print(context, options.output, outages, outagesText)
    })
}

function outagesText(outages: readonly DeclaredOutage[]): string {
  const rows = outages.map(({ registry, until }) => [registry, until])
  return rows.length === 0 ? 'no registry is declared down\n' : formatTable(['declared down', 'until'], rows)
}
