import type { Command } from 'commander'
import { type CliContext, defaultConfigFile, examples } from '../context.ts'

/** Adds the hidden command that `kubectl starling import` and `remove` run in the pods. */
export function addPluginCommand(program: Command, context: CliContext): void {
  program
    .command('plugin', { hidden: true })
    .description('Run one step of a command of the kubectl plugin.')
    .argument('<step>', 'name of the step')
    .argument('[request]', 'its request in JSON (default: standard input)')
    .option('--config <file>', 'configuration file', defaultConfigFile)
    // The plugin of another version then gets the error for an unknown step, which names the fix.
    .allowUnknownOption()
    .allowExcessArguments()
    .addHelpText('after', examples(['starling plugin entries {}', 'List the entries of all imports']))
    .action(async (step: string, request: string | undefined, { config }: { readonly config: string }) => {
      const { serveStep } = await import('../plugin/steps/serve.ts')
      await serveStep(step, request, config, context)
    })
}
