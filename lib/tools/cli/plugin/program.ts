import type { Command } from 'commander'
import type { CliContext } from '../context.ts'
import { addBootConfig } from '../installer/boot-config.ts'
import { addReleaseCommands } from '../installer/commands.ts'
import { emptyProgram } from '../program.ts'
import { addImageCommands } from './image-commands.ts'
import { addPauseCommands } from './pause-commands.ts'

/**
 * The commands that the plugin implements itself. The others are those of `starling`, and run in a pod.
 * @param kubectlOptions each is joined with its value by `=`
 */
export function createPlugin(context: CliContext, kubectlOptions: readonly string[] = []): Command {
  const program = emptyProgram(context, 'kubectl starling')
  for (const add of [addReleaseCommands, addPauseCommands, addBootConfig, addImageCommands])
    add(program, context, kubectlOptions)
  // Otherwise `install --version 1.2.3`, a habit from Helm, would print the plugin's version and succeed without installing.
  return program.enablePositionalOptions()
}
