import { once } from 'node:events'
import { constants } from 'node:os'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import type { RootLogger } from '../../base/system/logger.ts'

/** Extra time after `shutdownGrace` before the process is forced to exit. */
const marginMs = 5000

export interface RunOptions {
  readonly log: RootLogger
  readonly graceMs: number
  /** `signal` aborts if shutdown is requested during startup. */
  readonly start: (signal: AbortSignal) => Promise<{ stop(): Promise<void>; reload?(): Promise<void> }>
  readonly exitCodeOf: (error: unknown) => number
}

/** Returns the top stack frame, which locates a bug without a multi-line log entry. */
function firstFrame(error: unknown): string | undefined {
  const stack = error instanceof Error ? error.stack : undefined
  return /^\s+at (.*)$/m.exec(stack ?? '')?.[1]
}

/**
 * Starts a node, stops it on SIGTERM or SIGINT, and returns the exit code. A second signal or an uncaught
 * error exits the process immediately.
 */
export async function runUntilSignal(options: RunOptions): Promise<number> {
  const { log } = options
  const exitNow = (code: number): never => {
    log.flush()
    process.exit(code)
  }
  const onUncaught = (error: unknown) => {
    log.error({ error, at: firstFrame(error) }, 'exiting after an unexpected error')
    exitNow(1)
  }
  process.on('uncaughtException', onUncaught)
  process.on('unhandledRejection', onUncaught)
  let reload: (() => Promise<void>) | undefined
  process.on('SIGHUP', () => {
    log.info({}, 'received SIGHUP; reloading files')
    void reload?.()
  })

  const ending = new AbortController()
  const asked = once(ending.signal, 'abort')
  const onSignal = (signal: 'SIGTERM' | 'SIGINT') => {
    if (ending.signal.aborted) {
      log.warn({ signal }, 'received a second signal; exiting immediately')
      exitNow(128 + constants.signals[signal])
    }
    log.info({ signal }, 'stopping the node')
    ending.abort()
    setTimeout(() => {
      log.error({}, 'shutdown timed out; exiting')
      exitNow(1)
    }, options.graceMs + marginMs).unref()
  }
  process.on('SIGTERM', onSignal)
  process.on('SIGINT', onSignal)
  // Signal handlers do not keep the event loop alive, and an idle node may have no other handles.
  const alive = setInterval(() => {}, 2 ** 30)
  try {
    const node = await options.start(ending.signal)
    reload = () => node.reload?.() ?? Promise.resolve()
    await asked
    await node.stop()
    log.info({}, 'the node has stopped')
    return 0
  } catch (error) {
    if (ending.signal.aborted) {
      log.info({ reason: describeError(error) }, 'the node was stopped during startup')
      return 0
    }
    const code = error instanceof StarlingError ? error.code : 'INTERNAL'
    const at = code === 'INTERNAL' ? { at: firstFrame(error) } : {}
    // `starling install` finds this entry in the journal by its `fatal` field.
    log.error({ fatal: true, code, reason: describeError(error), ...at }, 'the node cannot run')
    return options.exitCodeOf(error)
  } finally {
    clearInterval(alive)
  }
}
