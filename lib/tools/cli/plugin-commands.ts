// The commands of `kubectl starling`.

/** With `pod`, the plugin runs the `starling` command of that name in a pod. Otherwise it has a command of its own. */
export type PluginRunner = 'pod' | 'plugin'

/** In display order. */
export const pluginCommands: ReadonlyMap<string, readonly [runner: PluginRunner, summary: string]> = new Map([
  ['install', ['plugin', 'Install or upgrade Starling on the cluster']],
  ['uninstall', ['plugin', 'Remove Starling from the cluster']],
  ['pause', ['plugin', 'Stop Starling on all nodes, and keep its data']],
  ['resume', ['plugin', 'Start Starling after a pause']],
  ['rollback', ['plugin', 'Return to the previous version']],
  ['repair', ['plugin', 'Restore the layers that containerd has discarded']],
  ['boot-config', ['plugin', 'Print the settings for new nodes to pull from peers']],
  ['status', ['pod', 'Show the health of every node and pod']],
  ['dashboard', ['pod', 'Serve the web dashboard on this machine']],
  ['peers', ['pod', 'List cluster members']],
  ['top', ['pod', 'Show live node and transfer activity']],
  ['events', ['pod', 'Show recent events']],
  ['images', ['pod', 'List images in the cluster']],
  ['where', ['pod', 'Find the nodes that hold an image']],
  ['spread', ['pod', 'Pre-pull images onto nodes']],
  ['import', ['plugin', 'Import image archives, without a registry']],
  ['imports', ['pod', 'List imported images and their copies']],
  ['export', ['pod', 'Save images, or the archive for new nodes']],
  ['remove', ['plugin', 'Remove images from every node']],
  ['drain-check', ['pod', 'Check whether removing a node would lose images']],
  ['check', ['pod', 'Diagnose configuration and connectivity problems']],
  ['explain', ['pod', 'Explain where a pull gets its content']],
  ['pull', ['pod', 'Test a pull through the mirror']],
  ['rehearse', ['plugin', 'Find the workloads that would fail without their registries']],
  ['outage', ['pod', 'Declare a registry down for a limited time']],
  ['config', ['pod', "Validate and display a node's configuration"]],
  ['support-bundle', ['pod', "Save diagnostics and the pod's log on this machine"]],
  ['version', ['pod', "Print the version of a node's pod"]],
])

export const pluginUsage = `Usage: kubectl starling COMMAND [--node NAME] [options]

Commands:
${[...pluginCommands].map(([name, [, summary]]) => `  ${name.padEnd(16)}${summary}`).join('\n')}

Options:
  --node NAME           node on which to run (default: any); with spread, a node that pulls
  -n, --namespace NAME  Starling's namespace (default: starling)
  --version             print the plugin's version

The options of "kubectl options", such as --context and --as, also apply.
Run "kubectl starling COMMAND --help" for the options of a command.
`

/** Words that users expect to be commands, each with its intent. Both programs name the command that does that. */
export const expectedWords: ReadonlyMap<string, 'upgrade' | 'stop'> = new Map([
  ['upgrade', 'upgrade'],
  ['update', 'upgrade'],
  ['stop', 'stop'],
  ['disable', 'stop'],
])
