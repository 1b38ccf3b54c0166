import { addAgentCommand } from './commands/agent.ts'
import { addServerCommand } from './commands/server.ts'
import type { CliContext } from './context.ts'
import { emptyProgram, runProgram } from './program.ts'

/** Runs `starling agent` or `starling server` without loading the other commands, which would stay in the node's memory. */
export function main(argv: readonly string[], context: CliContext): Promise<void> {
  const program = emptyProgram(context)
  addAgentCommand(program, context)
  addServerCommand(program, context)
  return runProgram(program, argv, context)
}
