import type { Command } from 'commander'
import { version } from '../../../base/system/version.ts'
import { type CliContext, examples } from '../context.ts'

/** `starling version` */
export function addVersionCommand(program: Command, context: CliContext): void {
  program
    .command('version')
    .description('Print the Starling version, the Node.js version and the platform.')
    .addHelpText('after', examples(['starling version', 'Get the versions for a bug report']))
    .action(() => {
      context.write(
        `starling ${version}, Node.js ${process.version} on ${process.platform} ${process.arch}\n`,
      )
    })
}
