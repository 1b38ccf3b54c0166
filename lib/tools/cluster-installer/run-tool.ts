import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { basename } from 'node:path'
import { readAtMost } from '../../base/core/bounded.ts'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'

const defaultTimeoutMs = 180_000
/** Enough for the pods of 5,000 nodes. */
const maxOutputBytes = 400 * 2 ** 20
const maxMessageLength = 2000

export interface ToolOptions {
  readonly input?: string | undefined
  /** Without it, the program runs in its own process group, where Ctrl-C does not interrupt it. */
  readonly signal?: AbortSignal | undefined
  readonly env?: Readonly<Record<string, string>>
  readonly timeoutMs?: number
  /** Return any output, whatever the exit code. */
  readonly ignoresExitCode?: boolean
  /** Receives the complete error output, whatever the exit code. */
  readonly onStderr?: (text: string) => void
  /** Passes the error output on immediately, so an error does not repeat it. */
  readonly showsStderr?: boolean
}

/**
 * Runs a program and returns its standard output.
 * @throws StarlingError INSTALL_FAILED with its error output, or the reason of `signal`
 */
export async function runTool(
  program: string,
  args: readonly string[],
  options: ToolOptions,
): Promise<string> {
  const { input, signal, env, timeoutMs = defaultTimeoutMs } = options
  signal?.throwIfAborted()
  const child = spawn(program, args, {
    env: { ...process.env, ...env },
    detached: signal === undefined,
    signal: AbortSignal.any([AbortSignal.timeout(timeoutMs), ...(signal === undefined ? [] : [signal])]),
  })
  // The exit code reports a program that ends without reading its input.
  child.stdin.on('error', () => {}).end(input)
  const name = basename(program)
  if (options.showsStderr) child.stderr.on('data', (chunk) => process.stderr.write(chunk))
  const [[code], stdout, stderr] = await Promise.all([
    once(child, 'close'),
    readAtMost(child.stdout, maxOutputBytes),
    options.showsStderr ? undefined : readAtMost(child.stderr, maxOutputBytes),
  ]).catch((cause: unknown) => {
    signal?.throwIfAborted()
    if (systemErrorCode(cause) !== 'ABORT_ERR') throw startFailure(program, cause)
    const message = `${name} did not finish within ${timeoutMs / 1000} s; check the connection to the cluster`
    throw new StarlingError('INSTALL_FAILED', message, { cause })
  })
  signal?.throwIfAborted()
  options.onStderr?.(String(stderr))
  if (stdout !== undefined && (code === 0 || (options.ignoresExitCode && stdout.length > 0)))
    return stdout.toString()
  throw options.showsStderr
    ? new StarlingError('INSTALL_FAILED', `${name} failed`)
    : toolFailure(name, String(stderr))
}

export function startFailure(program: string, cause: unknown): StarlingError {
  const code = systemErrorCode(cause)
  const reason = code === 'ENOENT' ? 'was not found in PATH; install it' : `cannot run (${code})`
  return new StarlingError('INSTALL_FAILED', `${basename(program)} ${reason}`, { cause })
}

/** The error of a program that has printed this error output. */
export function toolFailure(name: string, stderr: string): StarlingError {
  // Kubectl logs each of its retries before the error itself.
  const lines = stderr
    .split('\n')
    .filter((line) => !/^(?:[EWI]\d{4} |Use --debug|command terminated)/.test(line))
  const message = lines
    .join(' ')
    .replaceAll(/\s+/g, ' ')
    .trim()
    .replace(/^(?:error|starling): /i, '')
  return new StarlingError('INSTALL_FAILED', `${name}: ${message.slice(0, maxMessageLength)}`)
}
