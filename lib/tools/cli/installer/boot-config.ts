import { type Command, Option } from 'commander'
import { advice } from '../../../base/core/advice.ts'
import { someOf } from '../../../base/core/some-of.ts'
import type { BootFormat, BootOutput } from '../../cluster-installer/boot/output.ts'
import { type CliContext, examples } from '../context.ts'
import { printable } from '../output.ts'
import { addCommand } from './commands.ts'

interface Options {
  readonly namespace: string
  readonly format?: BootFormat
  readonly address?: string
  readonly privateImages?: true
  readonly revoke?: true
}

const uses: Readonly<Record<BootFormat, string>> = {
  shell: "Add this script to the node pool's user data, after its other registry settings.",
  k3s: "Add this script to the node pool's user data, before K3s starts.",
  rke2: "Add this script to the node pool's user data, before RKE2 starts.",
  talos: "Add this patch to those that generate the node pool's machine configuration.",
}

const replacementWarning =
  "warning: a change of a pool's user data can replace all of its nodes, also for each new key or address. Karpenter does that by itself, and a managed node group when you apply a new version of its launch template. Check the pool's disruption budgets first."

export function addBootConfig(
  program: Command,
  context: CliContext,
  kubectlOptions: readonly string[],
): void {
  addCommand(
    program,
    'boot-config',
    'Print the settings with which a new node pulls from the other nodes before its own Starling runs. The output contains a secret key, and is the same until you revoke it. Needs the chart value bootEntry.',
  )
    .addOption(
      new Option(
        '--format <name>',
        'a script that writes hosts.toml or registries.yaml, or a Talos patch (default: detected)',
      ).choices(Object.keys(uses)),
    )
    .option(
      '--address <host[:port]>',
      'a load balancer or a lasting node (default: the NodePort on 127.0.0.1)',
    )
    .option(
      '--private-images',
      'print a key that also reads private images, so that new nodes need no registry traffic for them; only if no pod can read the user data',
    )
    .addOption(
      new Option('--public-only', 'print a key that reads no private images (default)').conflicts(
        'privateImages',
      ),
    )
    .addOption(
      new Option('--revoke', 'revoke all boot keys instead').conflicts([
        'format',
        'address',
        'privateImages',
        'publicOnly',
      ]),
    )
    .addHelpText(
      'after',
      examples(
        ['kubectl starling boot-config >boot.sh', "Save the script for a node pool's user data"],
        ['kubectl starling boot-config --address 10.0.0.5', 'Use a server instead of the NodePort'],
      ),
    )
    .action(async (options: Options) => {
      const { runInstaller } = await import('./run.ts')
      const { parseBootAddress } = await import('../../cluster-installer/boot/address.ts')
      const { createBootConfig, revokeBootKeys } = await import('../../cluster-installer/boot/boot-config.ts')
      const address = options.address === undefined ? undefined : parseBootAddress(options.address)
      // Standard output is saved as a file, so it gets nothing else.
      const messages = { ...context, write: (text: string) => context.note(text.trimEnd()) }
      const settings = { namespace: options.namespace, timeout: '10m', usesHelm: false }
      await runInstaller(messages, kubectlOptions, settings, async (session) => {
        if (options.revoke) return session.report(revocationText((await revokeBootKeys(session)).length))
        const kind = options.privateImages ? 'full' : 'public'
        const output = await createBootConfig(session, { format: options.format, address, kind })
        context.write(output.text)
        session.warn(output.warnings)
        for (const line of notesOf(output, options)) session.report(printable(line))
      })
    })
}

const revocationText = (count: number) =>
  count === 0
    ? 'There is no boot key to revoke.'
    : `Revoked all boot keys. The nodes refuse them within two minutes, and new nodes then pull from their registries. For a new key, run ${advice.plugin('boot-config')}`

function notesOf({ format, bypassing }: BootOutput, { privateImages }: Options): string[] {
  const bypass = bypassing.includes('*')
    ? 'warning: the tested nodes have a _default of their own. On such a node, all registries bypass the boot entry.'
    : `These registries have their own settings on the tested nodes, so they bypass the boot entry: ${someOf(bypassing, 50)}.`
  const access = privateImages
    ? "The key reads all of the cluster's images, including private ones by their digest and without a pull secret. Any pod that can read the user data, as through a cloud's metadata service, gets that access. To prevent it, omit --private-images."
    : "The key reads only the cluster's public images, so a new node downloads private ones from their registry until its Starling runs. If no pod can read the user data, --private-images saves that traffic, with a key that reads every image."
  return [
    uses[format],
    replacementWarning,
    ...(bypassing.length > 0 ? [bypass] : []),
    access,
    `The output is a secret. To revoke its key, run ${advice.plugin('boot-config --revoke')}`,
  ]
}
