// The commands of `kubectl starling`. After a change, `npm run docs:commands` writes their help into bin/kubectl-starling.

/**
 * - `pod`: the script runs the `starling` command of that name in a pod.
 * - `steps`: it runs the steps of `starling plugin` in several pods.
 * - `installer`: it runs `starling installer` on the workstation, which needs Node.js.
 * - `script`: it needs only kubectl.
 */
export type PluginRunner = 'pod' | 'steps' | 'installer' | 'script'

/** In display order. */
export const pluginCommands: ReadonlyMap<string, readonly [runner: PluginRunner, summary: string]> = new Map([
  ['install', ['installer', 'Install or upgrade Starling on the cluster']],
  ['uninstall', ['installer', 'Remove Starling from the cluster']],
  ['pause', ['script', 'Stop Starling on all nodes, and keep its data']],
  ['resume', ['script', 'Start Starling after a pause']],
  ['rollback', ['installer', 'Return to the previous version']],
  ['repair', ['installer', 'Restore the layers that containerd has discarded']],
  ['boot-config', ['installer', 'Print the settings for new nodes to pull from peers']],
  ['status', ['pod', 'Show the health of every node and pod']],
  ['dashboard', ['pod', 'Serve the web dashboard on this machine']],
  ['peers', ['pod', 'List cluster members']],
  ['top', ['pod', 'Show live node and transfer activity']],
  ['events', ['pod', 'Show recent events']],
  ['images', ['pod', 'List images in the cluster']],
  ['where', ['pod', 'Find the nodes that hold an image']],
  ['spread', ['pod', 'Pre-pull images onto nodes']],
  ['import', ['steps', 'Import image archives, without a registry']],
  ['imports', ['pod', 'List imported images and their copies']],
  ['export', ['pod', 'Save images, or the archive for new nodes']],
  ['remove', ['steps', 'Remove images from every node']],
  ['drain-check', ['pod', 'Check whether removing a node would lose images']],
  ['check', ['pod', 'Diagnose configuration and connectivity problems']],
  ['explain', ['pod', 'Explain where a pull gets its content']],
  ['pull', ['pod', 'Test a pull through the mirror']],
  ['outage', ['pod', 'Declare a registry down for a limited time']],
  ['config', ['pod', "Validate and display a node's configuration"]],
  ['support-bundle', ['pod', "Save diagnostics and the pod's log on this machine"]],
  ['version', ['pod', "Print the version of a node's pod"]],
])

/** Words that users expect to be commands, each with its intent. Both programs name the command that does that. */
export const expectedWords: ReadonlyMap<string, 'upgrade' | 'stop'> = new Map([
  ['upgrade', 'upgrade'],
  ['update', 'upgrade'],
  ['stop', 'stop'],
  ['disable', 'stop'],
])
