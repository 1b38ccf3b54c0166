import { type Command, Option } from 'commander'
import { type CliContext, defaultConfigFile, examples } from '../context.ts'
import { parseDuration } from '../option-values.ts'
import type { PodOptions } from '../pod-startup.ts'
import { runNode, signalsHelp } from '../run-node.ts'

/** `starling agent` */
export function addAgentCommand(program: Command, context: CliContext): void {
  program
    .command('agent')
    .description(
      'Run a node in the foreground and write JSON logs to standard error.\n\nIf the configuration sets server and tokenFile, the node joins through that server. Otherwise it uses the certificates and keys in its trust files.',
    )
    .option('--config <file>', 'node configuration file', defaultConfigFile)
    .option('--startup-taint <key>', "taint to remove from the pod's Kubernetes Node after joining")
    .addOption(
      new Option('--startup-taint-timeout <duration>', 'maximum wait before the taint is removed')
        .argParser(parseDuration)
        .default(30_000, '30s'),
    )
    .option('--list-pods', "list the Node's pods, for prefetch and public.duringOutage: namespaces")
    .option('--zone-label <key>', "label of the pod's Kubernetes Node from which to set NODE_ZONE")
    .option(
      '--external-ip',
      "set NODE_EXTERNAL_IP from the pod's Kubernetes Node, and join through other Nodes' external addresses",
    )
    .addOption(
      new Option(
        '--peer-service <namespace/name>',
        'Kubernetes Service that lists the expected nodes, and replaces bootstrap while DNS fails',
      ).env('STARLING_PEER_SERVICE'),
    )
    .addHelpText(
      'after',
      `${examples(
        ['starling agent', `Use ${defaultConfigFile}`],
        ['starling agent --config node-1.yaml', 'Use another configuration file'],
      )}\n${signalsHelp}`,
    )
    .action(async (options: PodOptions & { config: string }) => {
      if (
        (options.startupTaint ??
          options.zoneLabel ??
          options.externalIp ??
          options.peerService ??
          options.listPods) === undefined
      )
        return runNode(context, 'agent', options.config)
      const { PodStartup } = await import('../pod-startup.ts')
      return runNode(context, 'agent', options.config, new PodStartup(options))
    })
}
