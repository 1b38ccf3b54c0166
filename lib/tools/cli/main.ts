/**
 * The `starling` command line. Each command has its own file, writes through a `CliContext`, and throws
 * `StarlingError` for user errors. After changing any help text, run `npm run docs:commands`.
 */
import type { Command } from 'commander'
import { addAgentCommand } from './commands/agent.ts'
import { addCheckCommand } from './commands/check.ts'
import { addCleanupCommand } from './commands/cleanup.ts'
import { addCompletionCommands } from './commands/completion.ts'
import { addConfigCommands } from './commands/config.ts'
import { addConfigureCommand } from './commands/configure.ts'
import { addDashboardCommand } from './commands/dashboard.ts'
import { addDrainCheckCommand } from './commands/drain-check.ts'
import { addEventsCommand } from './commands/events.ts'
import { addExplainCommand } from './commands/explain.ts'
import { addExportCommand } from './commands/export.ts'
import { addImagesCommand } from './commands/images.ts'
import { addImportCommand } from './commands/import.ts'
import { addImportsCommand } from './commands/imports.ts'
import { addInstallCommand } from './commands/install.ts'
import { addKubeconfigCommand } from './commands/kubeconfig.ts'
import { addNodeCommands } from './commands/node.ts'
import { addOutageCommand } from './commands/outage.ts'
import { addPeersCommand } from './commands/peers.ts'
import { addPluginCommand } from './commands/plugin.ts'
import { addPullCommand } from './commands/pull.ts'
import { addRemoveCommand } from './commands/remove.ts'
import { addServerCommand } from './commands/server.ts'
import { addSpreadCommand } from './commands/spread.ts'
import { addStatusCommand } from './commands/status.ts'
import { addSupportBundleCommand } from './commands/support-bundle.ts'
import { addTokenCommands } from './commands/token.ts'
import { addTopCommand } from './commands/top.ts'
import { addTrustCommands } from './commands/trust.ts'
import { addUninstallCommand } from './commands/uninstall.ts'
import { addVersionCommand } from './commands/version.ts'
import { addWhereCommand } from './commands/where.ts'
import type { CliContext } from './context.ts'
import { emptyProgram, runProgram } from './program.ts'

type CommandEntry = readonly [add: (program: Command, context: CliContext) => void, summary: string]

/** The top-level help, in display order. Each command's own file has its description and examples. */
const commandGroups: Readonly<Record<string, readonly CommandEntry[]>> = {
  'Install and run:': [
    [addInstallCommand, 'Install Starling as a service on this host'],
    [addUninstallCommand, 'Remove the service and its configuration'],
    [addServerCommand, 'Run a server node in the foreground'],
    [addAgentCommand, 'Run an agent node in the foreground'],
  ],
  'Configure:': [
    [addConfigCommands, 'Validate and display configuration files'],
    [addConfigureCommand, 'Configure containerd to use the mirror'],
    [addCleanupCommand, 'Restore the original containerd configuration'],
  ],
  'Monitor:': [
    [addStatusCommand, 'Show the state of the local node'],
    [addPeersCommand, 'List cluster members'],
    [addTopCommand, 'Show live node and transfer activity'],
    [addEventsCommand, 'Show recent events'],
    [addDashboardCommand, 'Serve the web dashboard'],
  ],
  'Manage images:': [
    [addImagesCommand, 'List images in the cluster'],
    [addWhereCommand, 'Find the nodes that hold an image'],
    [addSpreadCommand, 'Pre-pull images onto nodes'],
    [addImportCommand, 'Import image archives into the local store'],
    [addImportsCommand, 'List imported images and their copies'],
    [addExportCommand, 'Save images from the cluster to an archive'],
    [addRemoveCommand, 'Remove images from the local store'],
    [addDrainCheckCommand, 'Check whether removing a node would lose images'],
  ],
  'Troubleshoot:': [
    [addCheckCommand, 'Diagnose configuration and connectivity problems'],
    [addExplainCommand, 'Explain where a pull gets its content'],
    [addPullCommand, 'Test a pull through the mirror'],
    [addOutageCommand, 'Declare a registry down for a limited time'],
    [addSupportBundleCommand, 'Collect diagnostics for a bug report'],
  ],
  'Manage access:': [
    [addTokenCommands, 'Create, list and delete join tokens'],
    [addNodeCommands, 'List, revoke and forget joined nodes'],
    [addTrustCommands, 'Create, renew and rotate certificates and keys'],
    [addKubeconfigCommand, 'Write a kubeconfig for reading server metrics'],
  ],
  'Other:': [
    [addCompletionCommands, 'Print a shell completion script'],
    [addVersionCommand, 'Print version information'],
  ],
}

/** Builds the command tree. Commands import their implementation on demand, which keeps startup fast. */
export function createProgram(context: CliContext): Command {
  const program = emptyProgram(context)
  for (const [heading, entries] of Object.entries(commandGroups)) {
    for (const [add, summary] of entries) {
      const index = program.commands.length
      add(program, context)
      program.commands[index]?.helpGroup(heading).summary(summary)
    }
  }
  addPluginCommand(program, context)
  return program
}

/** Runs any command line. See `runProgram`. */
export function main(argv: readonly string[], context: CliContext): Promise<void> {
  return runProgram(createProgram(context), argv, context)
}
