import { type Command, Option } from 'commander'
import { describeError } from '../../../base/core/errors.ts'
import { type ContainerdOptions, cleanupContainerd, containerdConfigOption } from '../containerd-settings.ts'
import { type CliContext, defaultConfigFile, examples } from '../context.ts'
import { outputOption } from '../output.ts'
import { isNodeRunning, readRemovalConfig } from '../removal-config.ts'
import { printResult } from './configure.ts'

interface Options extends Pick<ContainerdOptions, 'containerdConfig' | 'dryRun' | 'output'> {
  readonly config: string
  readonly certsD?: string
  readonly pinSocket?: string
}

/** `starling cleanup` */
export function addCleanupCommand(program: Command, context: CliContext): void {
  program
    .command('cleanup')
    .description(
      "Remove Starling's changes from containerd's certs.d directory and configuration, and restore the previous files. Also remove the labels of retainLayers.\n\nYour own edits in a generated file stay.",
    )
    .option('--config <file>', 'node configuration file', defaultConfigFile)
    .option(
      '--certs-d <dir>',
      'containerd hosts directory; if set, the node configuration is not read (default: certsDir)',
    )
    .addOption(containerdConfigOption())
    .addOption(
      // The uninstaller sets the variable.
      new Option(
        '--pin-socket <socket>',
        "containerd socket through which to unpin the images of Starling's pod and delete the kept copies",
      ).env('STARLING_PIN_SOCKET'),
    )
    .option('--dry-run', 'show the changes without applying them')
    .addOption(outputOption())
    .addHelpText(
      'after',
      examples(
        ['starling cleanup', 'Stop containerd from using the mirror'],
        ['starling cleanup --dry-run', 'Preview the changes'],
      ),
    )
    .action(async (options: Options) => {
      const { cleanupHosts } = await import('../../../adapters/hosts-toml/configure.ts')
      const { removeBootEntry } = await import('../../../adapters/hosts-toml/boot-files.ts')
      const { asideDirs } = await import('../../../adapters/hosts-toml/ignored-files.ts')
      const { releaseImages, releaseLayers } = await import('../../../node/release-images.ts')
      const config =
        options.certsD === undefined ? await readRemovalConfig(context, options.config) : undefined
      const certsDir = options.certsD ?? config?.certsDir ?? ''
      const dryRun = options.dryRun === true
      printResult(context, options, await cleanupHosts({ certsDir, dryRun }), dryRun)
      for (const dir of await asideDirs(certsDir))
        context.note(`Your files from a directory that Starling had created are in ${dir}`)
      if (await removeBootEntry(certsDir, dryRun))
        context.note(`${dryRun ? 'Would remove' : 'Removed'} the boot entry in ${certsDir}`)
      await cleanupContainerd(context, config?.store, certsDir, options)
      if (options.pinSocket !== undefined && !dryRun) await releaseImages(options.pinSocket)
      else if (config?.store.type === 'containerd' && !dryRun)
        await releaseLayers(config.store.socket).catch((error) => {
          if (config.retainLayers)
            context.note(
              `warning: retained layers stay until their images are removed: ${describeError(error)}`,
            )
        })
      if (config?.manageHosts === true && (await isNodeRunning(config.ops.socket))) {
        context.note(
          'warning: the running node will recreate the hosts.toml files because manageHosts is set; run systemctl disable --now starling, then repeat this command',
        )
      }
    })
}
