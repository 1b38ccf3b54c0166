import { constants } from 'node:os'
import { describeError, StarlingError, systemErrorCode } from '../../../base/core/errors.ts'
import type { ClusterTools } from '../../cluster-installer/tools.ts'
import type { CliContext } from '../context.ts'
import { interruptible } from '../interrupt.ts'
import { printable } from '../output.ts'

/** The cluster and the terminal of a command that works through Starling's pods. */
export interface PluginSession {
  readonly tools: ClusterTools
  readonly context: CliContext
}

/** Kubectl or a pod's command has failed, and has printed the reason itself. */
export class CommandFailed extends Error {
  readonly exitCode: number

  constructor(exitCode: number) {
    super(`exit code ${exitCode}`)
    this.exitCode = exitCode
  }
}

export const note = ({ context }: PluginSession, line: string): void =>
  context.note(printable(`starling: ${line}`))

/** Kubectl's own `--request-timeout` would disable its in-cluster configuration, and does not apply to exec. */
export const queryTimeoutMs = 30_000

/** Runs a short command of kubectl. @throws StarlingError INSTALL_FAILED, or OPS_UNAVAILABLE after its timeout */
export function query(
  tools: ClusterTools,
  args: readonly string[],
  options: { readonly timeoutMs?: number; readonly showsStderr?: boolean } = {},
): Promise<string> {
  return tools.kubectl(args, { timeoutMs: queryTimeoutMs, ...options }).catch((error: unknown) => {
    const isLate = error instanceof StarlingError && systemErrorCode(error.cause) === 'ABORT_ERR'
    throw isLate ? new StarlingError('OPS_UNAVAILABLE', describeError(error)) : error
  })
}

/** Runs a command, and sets a shell's exit code for a signal. */
export function untilInterrupted(
  context: CliContext,
  work: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  return interruptible(
    (name) => new CommandFailed(128 + constants.signals[name]),
    (signal) =>
      work(signal).catch((thrown: unknown) => {
        const error: unknown = signal.reason ?? thrown
        if (!(error instanceof CommandFailed)) throw error
        context.setExitCode(error.exitCode)
      }),
  )
}

/** Runs changes that belong together to their end, even after a repeated Ctrl-C or a closed terminal. */
export async function withoutInterruption<T>(
  session: PluginSession,
  work: (session: PluginSession) => Promise<T>,
): Promise<T> {
  session.tools.throwIfInterrupted()
  const ignore = () => {}
  process.on('SIGINT', ignore).on('SIGHUP', ignore)
  try {
    return await work({ ...session, tools: session.tools.uninterruptible() })
  } finally {
    process.off('SIGINT', ignore).off('SIGHUP', ignore)
  }
}
