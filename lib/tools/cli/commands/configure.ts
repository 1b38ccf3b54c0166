import { join } from 'node:path'
import type { Command } from 'commander'
import type { ConfigureResult } from '../../../adapters/hosts-toml/configure.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import {
  type ContainerdOptions,
  checkContainerdChange,
  configureContainerd,
  containerdConfigOption,
} from '../containerd-settings.ts'
import { type CliContext, defaultConfigFile, examples, exitCodes } from '../context.ts'
import { hostsDiff } from '../hosts-diff.ts'
import { formatTable, type OutputFormat, outputOption, print } from '../output.ts'

interface Options extends ContainerdOptions {
  readonly config: string
  readonly certsD?: string
  readonly withoutMirror?: boolean
}

/** `starling configure` */
export function addConfigureCommand(program: Command, context: CliContext): void {
  program
    .command('configure')
    .description(
      'Generate containerd\'s hosts.toml files from registries.yaml, with the local mirror as the first host.\n\nExisting hosts remain as fallbacks, and "starling cleanup" restores the original files. Your own edits in a generated file stay.',
    )
    .option('--config <file>', 'node configuration file', defaultConfigFile)
    .option('--certs-d <dir>', 'containerd hosts directory (default: certsDir)')
    .option(
      '--containerd',
      'also set config_path in the containerd configuration; requires a containerd restart',
    )
    .addOption(containerdConfigOption())
    .option('--without-mirror', 'omit the local mirror, and keep all other settings; stop the node first')
    .option('--dry-run', 'show the changes without applying them')
    .option('--check', 'change nothing, and exit with code 1 if changes are needed')
    .addOption(outputOption())
    .addHelpText(
      'after',
      `${examples(
        ['starling configure', 'Apply registries.yaml'],
        ['starling configure --containerd', 'Configure a host for the first time'],
        ['starling configure --dry-run', 'Preview the changes'],
        ['starling configure --without-mirror', 'Prepare a stopped node for a rollback'],
      )}\n\nExits with code 1 if a conflicting file was skipped.`,
    )
    .action(async (options: Options) => {
      const { readConfig } = await import('../../../base/config/config-files.ts')
      const { readSharedRegistries } = await import('../../../cluster/supervisor/shared-registries.ts')
      const { planHostsChange } = await import('../../../adapters/hosts-toml/configure.ts')
      const config = await readConfig(options.config)
      const registries = await readSharedRegistries(config)
      const dryRun = options.dryRun === true || options.check === true
      const certsDir = options.certsD === undefined ? {} : { certsDir: options.certsD }
      const { result, notes, apply } = await planHostsChange({
        config,
        registries,
        dryRun,
        withoutMirror: options.withoutMirror === true,
        ...certsDir,
        askHostsSupport: () => loadAndAskSupport(config),
      })
      for (const error of [...registries.warnings, ...notes.map((note) => note.error)]) {
        context.note(`warning: ${error.format()}`)
      }
      if (!dryRun) {
        await checkContainerdChange(config, result.certsDir, options)
        await apply()
      }
      printResult(context, options, result, dryRun)
      const containerd = await configureContainerd(context, config, result.certsDir, options)
      const wouldChange = options.check === true && (result.changes.length > 0 || containerd === 'changed')
      if (result.refused.length > 0 || wouldChange) context.setExitCode(exitCodes.failed)
    })
}

async function loadAndAskSupport(config: NodeConfig) {
  const { askHostsSupport } = await import('../../../adapters/containerd-config/running-containerd.ts')
  return askHostsSupport(config)
}

/** Prints the changes to `certs.d`, as a diff in a dry run. */
export function printResult(
  context: CliContext,
  options: { readonly output: OutputFormat },
  result: ConfigureResult,
  dryRun: boolean,
): void {
  const { changes, ...shown } = result
  if (dryRun && options.output === 'table') {
    for (const { folder, before, after } of changes) {
      context.write(hostsDiff(join(result.certsDir, folder, 'hosts.toml'), before, after))
    }
    if (changes.length === 0) context.write(`${result.certsDir}: nothing would change\n`)
  } else {
    print(context, options.output, shown, (value) => resultText(value))
  }
  for (const { folder, reason, hint } of result.refused) {
    context.note(`${result.certsDir}/${folder}: ${reason}; ${hint}`)
  }
}

function resultText(result: Omit<ConfigureResult, 'changes'>): string {
  const rows = (['written', 'unchanged', 'removed'] as const).flatMap((what) =>
    result[what].map((folder) => [folder, what]),
  )
  for (const { folder } of result.refused) rows.push([folder, 'skipped'])
  if (rows.length === 0) return `${result.certsDir}: nothing to do\n`
  return formatTable(['directory', 'result'], rows)
}
