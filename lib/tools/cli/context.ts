import { type ErrorCode, StarlingError } from '../../base/core/errors.ts'

/** The output streams and exit status of a command. Tests supply their own implementation. */
export interface CliContext {
  /** Writes text to standard output. */
  write(text: string): void
  /** Writes a line to standard error, adding the newline. */
  note(line: string): void
  /** Sets the process exit code, which defaults to 0. */
  setExitCode(code: number): void
  /** Exits shortly, even if abandoned I/O is pending. Absent when the CLI runs inside another program. */
  endSoon?(): void
}

/** The streams and the exit code of this process. */
export function processContext(): CliContext {
  for (const stream of [process.stdout, process.stderr]) {
    // A closed pipe, as in `starling peers | head`, is not an error.
    stream.on('error', (error: NodeJS.ErrnoException) => process.exit(error.code === 'EPIPE' ? 0 : 1))
  }
  return {
    write: (text) => process.stdout.write(text),
    note: (line) => process.stderr.write(`${line}\n`),
    setExitCode: (code) => {
      process.exitCode = code
    },
    endSoon: () => {
      setTimeout(() => process.exit(), 500).unref()
    },
  }
}

export const exitCodes = { ok: 0, failed: 1, usage: 2, noNode: 3 } as const

export { defaultConfigFile } from '../../base/core/advice.ts'

const usageCodes: ReadonlySet<ErrorCode> = new Set([
  'USAGE',
  'CONFIG_INVALID',
  'REGISTRIES_INVALID',
  'DIGEST_INVALID',
  'REFERENCE_INVALID',
])

export function exitCodeOf(error: unknown): number {
  if (!(error instanceof StarlingError)) return exitCodes.failed
  if (error.code === 'OPS_UNAVAILABLE') return exitCodes.noNode
  return usageCodes.has(error.code) ? exitCodes.usage : exitCodes.failed
}

/** Formats the "Examples" section of a command's help. */
export function examples(...lines: readonly (readonly [command: string, meaning: string])[]): string {
  const entries = lines.map(([command, meaning]) => `  # ${meaning}\n  $ ${command}`)
  return `\nExamples:\n${entries.join('\n\n')}`
}
