import { type Command, Option } from 'commander'
import { someOf } from '../../../base/core/some-of.ts'
import { type CliContext, defaultConfigFile, examples } from '../context.ts'

const fileHelp = 'node configuration file'

/** `starling config show|schema|check` */
export function addConfigCommands(program: Command, context: CliContext): void {
  const config = program
    .command('config')
    .helpCommand(false)
    .description('Validate, display and convert configuration files.')
    .addHelpText(
      'after',
      examples(
        ['starling config check --config node.yaml', 'Validate a file'],
        ['starling config show --config node.yaml', 'Show it with defaults applied'],
      ),
    )

  config
    .command('show')
    .summary('Print the effective configuration')
    .description(
      'Print the configuration with all defaults applied. The output contains the paths of secrets, never their values.',
    )
    .option('--config <file>', fileHelp, defaultConfigFile)
    .addOption(new Option('-o, --output <format>', 'output format').choices(['yaml', 'json']).default('yaml'))
    .addHelpText('after', examples(['starling config show --config node.yaml', 'Print as YAML']))
    .action(async (options: { config: string; output: 'yaml' | 'json' }) => {
      const { readConfigFile } = await import('../../../base/config/config-files.ts')
      const { shownDocument, shownYaml } = await import('../../../base/config/effective-document.ts')
      const { document } = await readConfigFile(options.config)
      context.write(
        options.output === 'yaml'
          ? shownYaml(document)
          : `${JSON.stringify(shownDocument(document), null, 2)}\n`,
      )
    })

  config
    .command('schema')
    .summary('Print the JSON Schema of the configuration')
    .description('Print the JSON Schema of the configuration file, for use in editors and validators.')
    .addHelpText('after', examples(['starling config schema > config.schema.json', 'Save the schema']))
    .action(async () => {
      const { configJsonSchema } = await import('../../../base/config/config-schema.ts')
      context.write(`${JSON.stringify(configJsonSchema, null, 2)}\n`)
    })

  config
    .command('check')
    .summary('Validate the configuration and registries files')
    .description(
      'Validate the configuration file and the registries file that it refers to, without contacting a node. Exits with code 2 if a file is invalid.',
    )
    .option('--config <file>', fileHelp, defaultConfigFile)
    .addHelpText(
      'after',
      examples(['starling config check --config node.yaml', 'Validate a file before deploying it']),
    )
    .action(async (options: { config: string }) => {
      const { readConfig, readRegistries } = await import('../../../base/config/config-files.ts')
      const effective = await readConfig(options.config)
      const { outageWarnings } = await import('../../../base/config/tag-policy.ts')
      const plan = await readRegistries(effective)
      const { mirrors, warnings } = plan
      for (const warning of [...outageWarnings(effective, plan), ...warnings.map((one) => one.format())])
        context.note(`warning: ${warning}`)
      const names = [...mirrors.names, ...(mirrors.wildcard ? ['"*"'] : [])]
      context.write(`${options.config}: valid\n`)
      context.write(
        `${effective.registries}: ${names.length === 0 ? 'no mirrors are configured, so the node would share no images' : `mirrors ${someOf(names, 20)}`}\n`,
      )
    })

  config
    .command('from-containerd')
    .summary('Convert containerd mirrors to registries.yaml')
    .argument('[file]', 'containerd configuration file', '/etc/containerd/config.toml')
    .description(
      "Convert containerd's registry.mirrors and registry.configs sections to the registries.yaml format. Credentials are not copied.",
    )
    .addHelpText(
      'after',
      examples([
        'starling config from-containerd >> /etc/starling/registries.yaml',
        'Populate an empty registries file',
      ]),
    )
    .action(async (file: string) => {
      const { stringify } = await import('yaml')
      const { readContainerdFiles } = await import('../../../adapters/containerd-config/containerd-config.ts')
      const { oldRegistries } = await import('../../../adapters/containerd-config/old-registries.ts')
      const { mirrors, configs, toTakeOut, toKeep, withPassword, withoutTls } = oldRegistries(
        await readContainerdFiles(file),
      )
      const document = Object.entries({ mirrors, configs }).filter(([, part]) => Object.keys(part).length > 0)
      if (document.length > 0) context.write(stringify(Object.fromEntries(document), { lineWidth: 0 }))
      else context.note(`${file}: no registry mirrors or TLS settings found`)
      for (const host of withPassword)
        context.note(`an endpoint URL of ${host} contains credentials; add them to the configs section`)
      for (const host of withoutTls)
        context.note(
          `skipped the TLS settings of ${host}, because its endpoint uses HTTP and containerd would try HTTPS first`,
        )
      for (const section of toTakeOut) context.note(`next, remove ${section}`)
      for (const section of toKeep)
        context.note(`keep ${section}: containerd still reads it when config_path is set`)
    })
}
