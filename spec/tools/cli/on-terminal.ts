import { stripVTControlCharacters } from 'node:util'
import { eventually } from '../../support/eventually.ts'
import { endOwned, startOwned } from '../../support/processes.ts'
import { starlingBin } from '../../support/starling-program.ts'

export const terminalColumns = 60

/** Strips terminal control sequences. */
const shown = (text: string) => stripVTControlCharacters(text).replaceAll('\u0007', '')

/** Controls a program that runs in a pseudo-terminal. */
export interface Terminal extends AsyncDisposable {
  /** The output so far. */
  text(): string
  type(keys: string): void
  /** Waits for matching output. */
  sees(expected: RegExp): Promise<void>
  /** The complete output, available after the program exits. */
  readonly ended: Promise<string>
}

/** Builds a shell command that runs `starling` with the given arguments. */
export function starlingLine(...args: string[]): string {
  return [process.execPath, starlingBin, ...args].map((word) => `'${word}'`).join(' ')
}

/** Runs a shell command in a terminal of width `terminalColumns`. Requires `script` from util-linux. */
export function openTerminal(line: string, env: NodeJS.ProcessEnv = {}): Terminal {
  // Use a minimal environment, because `CI`, `NO_COLOR` and many other variables affect colours.
  const { PATH, HOME, TMPDIR } = process.env
  const sized = `stty cols ${terminalColumns} rows 24; ${line}`
  const child = startOwned('script', ['--quiet', '--command', sized, '/dev/null'], {
    env: { PATH, HOME, TMPDIR, TERM: 'xterm', ...env, SHELL: '/bin/sh' },
    stdio: ['pipe', 'pipe', 'ignore'],
  })
  // Keep waiting for the process to exit, even after its output has ended.
  child.ref()
  let text = ''
  child.stdout?.setEncoding('utf8').on('data', (part: string) => {
    text += part
  })
  child.stdin?.on('error', () => {})
  const ended = Promise.withResolvers<string>()
  child.once('error', ended.reject)
  child.once('close', () => ended.resolve(text.replaceAll('\r\n', '\n')))
  return {
    text: () => text,
    type: (keys) => void child.stdin?.write(keys),
    async sees(expected) {
      await eventually(() => expected.test(shown(text)), { timeoutMs: 30_000, what: `${expected}` }).catch(
        (error: Error) => {
          throw new Error(`${error.message}; there is ${JSON.stringify(text.slice(-2000))}`)
        },
      )
    },
    ended: ended.promise,
    // Closing the terminal sends SIGHUP to the program.
    [Symbol.asyncDispose]: () => endOwned(child),
  }
}

/** Runs `starling` in a terminal and returns its complete output. */
export async function onTerminal(args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<string> {
  await using terminal = openTerminal(`exec ${starlingLine(...args)}`, env)
  return await terminal.ended
}
