// Runs kubectl with streams, for data that is too large or too slow for `runTool`.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { constants } from 'node:os'
import { Readable, type Writable } from 'node:stream'
import { StarlingError } from '../../base/core/errors.ts'
import { TimeoutError, upTo, within } from '../../base/system/within.ts'
import { startFailure, type ToolOptions } from './run-tool.ts'

/** A program that ignores SIGTERM for this long is killed. */
const stopTimeoutMs = 2000
const maxStderrLength = 64 * 1024

/** By default, the program inherits each stream. With a file descriptor, no data passes through this process. */
export interface StreamOptions extends Pick<ToolOptions, 'signal' | 'env'> {
  readonly stdin?: 'inherit' | 'pipe' | number
  readonly stdout?: 'inherit' | 'pipe' | number
  readonly stderr?: 'inherit' | 'pipe'
}

/** Disposal ends the program. After the signal has been aborted, each wait throws its reason. */
export interface RunningTool extends AsyncDisposable {
  readonly stdin: Writable | null
  readonly stdout: Readable | null
  /** The piped output. @throws StarlingError OPS_UNAVAILABLE if it stalls, because `kubectl exec` does not notice a dead node */
  output(idleTimeoutMs: number): AsyncIterable<Buffer>
  /** As a shell reports it. */
  exitCode(): Promise<number>
  /** The end of the piped error output. */
  stderr(): Promise<string>
}

export const noResponse = (timeoutMs: number): StarlingError =>
  new StarlingError('OPS_UNAVAILABLE', `kubectl got no response for ${timeoutMs / 1000} s`, {
    hint: 'check the node, and the connection to the cluster',
  })

/** @throws StarlingError INSTALL_FAILED if the program cannot start, or the reason of `signal` */
export async function startTool(
  program: string,
  args: readonly string[],
  options: StreamOptions,
): Promise<RunningTool> {
  const { signal, env, stdin = 'inherit', stdout = 'inherit', stderr = 'inherit' } = options
  signal?.throwIfAborted()
  const child = spawn(program, args, {
    env: { ...process.env, ...env },
    detached: signal === undefined,
    stdio: [stdin, stdout, stderr],
  })
  await once(child, 'spawn').catch((cause: unknown) => Promise.reject(startFailure(program, cause)))
  const exited = once(child, 'exit') as Promise<[number | null, NodeJS.Signals]>
  // The exit code reports a program that ends without reading its input.
  child.stdin?.on('error', () => {})
  let errors = ''
  child.stderr?.setEncoding('utf8').on('data', (text: string) => {
    errors = (errors + text).slice(-maxStderrLength)
  })
  const errorsEnded = child.stderr && once(child.stderr, 'close')
  async function stop(): Promise<void> {
    signal?.removeEventListener('abort', stop)
    child.kill()
    // A child of the program, such as that of a wrapper script, may still hold the pipes.
    for (const stream of [child.stdin, child.stdout, child.stderr]) stream?.destroy()
    if ((await upTo(stopTimeoutMs, exited)) === undefined) child.kill('SIGKILL')
  }
  signal?.addEventListener('abort', stop)
  if (signal?.aborted) await stop()
  return {
    stdin: child.stdin,
    stdout: child.stdout,
    async *output(idleTimeoutMs) {
      const chunks = (child.stdout ?? Readable.from([]))[Symbol.asyncIterator]()
      const next = () => within(idleTimeoutMs, chunks.next())
      try {
        for (let result = await next(); !result.done; result = await next()) yield result.value
      } catch (error) {
        signal?.throwIfAborted()
        throw error instanceof TimeoutError ? noResponse(idleTimeoutMs) : error
      }
    },
    async exitCode() {
      const [code, ending] = await exited
      signal?.throwIfAborted()
      return code ?? 128 + constants.signals[ending]
    },
    stderr: () => upTo(stopTimeoutMs, Promise.resolve(errorsEnded)).then(() => errors),
    [Symbol.asyncDispose]: stop,
  }
}
