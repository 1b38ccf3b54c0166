import { PassThrough } from 'node:stream'
import type { TestContext } from 'node:test'
import type { CliContext } from '../../../lib/tools/cli/context.ts'
import { tempFolder } from '../../support/temp-folder.ts'

export interface Outcome {
  readonly code: number | null
  readonly output: string
  /** The changes that outlast the command. */
  readonly changes: readonly string[]
}

/** Runs a command with further options, against a fake host or cluster that it would change. */
export type Scene = (t: TestContext, ...options: string[]) => Promise<Outcome>

export async function scratchDir(t: TestContext): Promise<string> {
  const folder = await tempFolder('guard')
  t.after(() => folder[Symbol.asyncDispose]())
  return folder.path
}

/** Runs a command line in this process, so that the test's mocks apply. */
export async function runInProcess(
  main: (argv: readonly string[], context: CliContext) => Promise<void>,
  args: readonly string[],
) {
  const lines: string[] = []
  const written: string[] = []
  const codes = [0]
  await main(args, {
    write: (text) => lines.push(text) && written.push(text),
    note: (line) => lines.push(`${line}\n`),
    setExitCode: (code) => codes.push(code),
  })
  return { code: codes.at(-1) ?? 0, output: lines.join(''), stdout: written.join('') }
}

/**
 * Simulates a user at a terminal, who types these keys at successive prompts, and declines any further one.
 * @returns the prompts so far
 */
export function typeAtPrompts(t: TestContext, ...keys: readonly string[]): readonly string[] {
  const terminal = () => Object.assign(new PassThrough(), { isTTY: true })
  const [input, output] = [terminal(), terminal()]
  const prompts: string[] = []
  output.setEncoding('utf8').on('data', (text: string) => {
    if (!text.includes('[y/N]')) return
    const typed = keys[prompts.length] ?? 'n\n'
    prompts.push(text)
    setImmediate(() => input.write(typed))
  })
  t.mock.getter(process, 'stdin', () => input)
  t.mock.getter(process, 'stderr', () => output)
  return prompts
}
