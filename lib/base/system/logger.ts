import { pino } from 'pino'
import type { NodeConfig } from '../core/config.ts'
import type { Logger } from '../core/ports.ts'
import { safeLogFields } from './log-fields.ts'

/** Buffer limit for when the log reader stalls. Beyond it, new lines are dropped. */
const maxWaitingSizeBytes = 4 * 1024 * 1024

const settleMs = 20

export interface RootLogger extends Logger {
  /** Writes buffered lines synchronously. Also runs at process exit. */
  flush(): void
}

/**
 * Logs JSON lines to a file descriptor, standard error by default. Writes never block the main thread, so a slow log
 * reader cannot delay heartbeats.
 */
export function createLogger(options: { level: NodeConfig['log']['level']; fd?: number }): RootLogger {
  const destination = pino.destination({
    dest: options.fd ?? 2,
    sync: false,
    minLength: 0,
    maxLength: maxWaitingSizeBytes,
  })
  // Without a listener, EPIPE from a closed log reader would crash the process.
  destination.on('error', () => {})
  const root = pino(
    {
      level: options.level,
      base: null,
      timestamp: pino.stdTimeFunctions.isoTime,
      // `safeLogFields` has already formatted errors. Pino's default serializer would add a stack.
      serializers: { err: (value: unknown) => value },
      formatters: {
        level: (label) => ({ level: label }),
        log: (fields) => safeLogFields(fields),
      },
    },
    destination,
  )
  let dropped = 0
  destination.on('drop', () => {
    dropped += 1
  })
  destination.on('drain', () => {
    if (dropped === 0) return
    const lines = dropped
    dropped = 0
    root.warn({ lines }, 'log lines were dropped because the log reader was too slow')
  })
  const flush = () => {
    // Let any asynchronous write finish first, so that lines stay in order.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, settleMs)
    try {
      destination.flushSync()
    } catch {
      // The log destination is not open, so the error cannot be reported.
    }
  }
  process.once('exit', flush)
  return Object.assign(wrap(root), { flush })
}

function wrap(logger: pino.Logger): Logger {
  return {
    debug: (fields, message) => logger.debug(fields, message),
    info: (fields, message) => logger.info(fields, message),
    warn: (fields, message) => logger.warn(fields, message),
    error: (fields, message) => logger.error(fields, message),
    child: (fields) => wrap(logger.child(safeLogFields(fields))),
  }
}
