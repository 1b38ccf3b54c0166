import type { Command } from 'commander'
import { type CliContext, defaultConfigFile, examples } from '../context.ts'
import { runNode, signalsHelp } from '../run-node.ts'

/** `starling server` */
export function addServerCommand(program: Command, context: CliContext): void {
  program
    .command('server')
    .description(
      'Run a node that also stores the cluster keys and accepts join requests (TCP port 9345 by default).\n\nThe first server generates the keys. To add a server, set server and tokenFile in its configuration and use a server token.',
    )
    .option('--config <file>', 'node configuration file', defaultConfigFile)
    .addHelpText(
      'after',
      `${examples(
        ['starling server', `Use ${defaultConfigFile}`],
        ['starling server --config server-1.yaml', 'Use another configuration file'],
      )}\n
The first server writes two join tokens under dataDir: server/node-token for
agents and server/server-token for servers.
${signalsHelp}`,
    )
    .action((options: { config: string }) => runNode(context, 'server', options.config))
}
