import type { Command } from 'commander'
import { createOpsClient } from '../../../adapters/ops-client/client.ts'
import { containerdConfigOption } from '../containerd-settings.ts'
import { type CliContext, defaultConfigFile, examples, exitCodes } from '../context.ts'
import { formatTable, type OutputFormat, outputOption, print } from '../output.ts'
import { showWaiting } from '../progress.ts'
import type { Paint } from '../terminal.ts'

const verdictPaints: Readonly<Record<string, Paint>> = { ok: 'green', warning: 'yellow', wrong: 'red' }

/** `starling check` */
export function addCheckCommand(program: Command, context: CliContext): void {
  program
    .command('check')
    .description(
      'Check certificates, ports, peer connectivity, hosts.toml files and the containerd configuration. This command changes nothing.',
    )
    .option('--config <file>', 'node configuration file', defaultConfigFile)
    .addOption(containerdConfigOption())
    .addOption(outputOption())
    .addHelpText(
      'after',
      `${examples(['starling check', 'List problems and how to fix them'])}\n\nExits with code 1 if a check fails.`,
    )
    .action(async (options: { config: string; containerdConfig?: string; output: OutputFormat }) => {
      const { checkNode } = await import('../../check/check.ts')
      const { readCheckedConfig } = await import('../../check/server-facts.ts')
      const { containerdConfig } = options
      const { config } = await readCheckedConfig(options.config)
      const ops = createOpsClient(config.ops.socket)
      const checking = checkNode(config, { containerdConfig, nowMs: Date.now(), ops })
      const lines = await showWaiting('checking', checking)
      print(context, options.output, lines, (all) =>
        [
          formatTable(
            ['check', 'verdict', 'detail'],
            all.map(({ what, verdict, code, detail }) => [
              what,
              verdict,
              code ? `${detail} (${code})` : detail,
            ]),
            { wrap: true, paint: (cell, column) => (column === 1 ? verdictPaints[cell] : undefined) },
          ),
          ...all.flatMap(({ what, lines: wanted = [] }) =>
            wanted.length === 0 ? [] : [`\n${what}:\n\n`, ...wanted.map((line) => `    ${line}\n`)],
          ),
        ].join(''),
      )
      if (lines.some(({ verdict }) => verdict === 'wrong')) context.setExitCode(exitCodes.failed)
    })
}
