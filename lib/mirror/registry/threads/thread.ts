import { MessageChannel, Worker } from 'node:worker_threads'
import { type ErrorCode, errorCodes, StarlingError } from '../../../base/core/errors.ts'
import type { RegistryControl } from '../../../base/core/lookup.ts'
import type { Logger, Metrics } from '../../../base/core/ports.ts'
import { workerEntry } from '../../../base/system/program-files.ts'
import { serveControl } from './control-channel.ts'
import type { BootEvent, FromWorker, MetricChange, RegistryWorkerData, ToWorker } from './messages.ts'

const entry = workerEntry('lib/mirror/registry/threads/worker')

/** The budget of the chart's startup probe. On a node that lacks CPU time, a second attempt would be no faster. */
const startTimeoutMs = 20 * 60_000
/** A worker is terminated this long after its grace period. */
const extraStopMs = 4000
/**
 * Workers stream their data, so exceeding this heap limit is a defect. Only that worker crashes. V8 pauses a thread for a
 * complete collection when off-heap memory grows by half of the limit, so that half must exceed what `requestCollection` allocates.
 */
const maxHeapMb = 160

export interface RegistryThreadHooks {
  readonly control: RegistryControl
  readonly log: Logger
  readonly metrics: Metrics
  readonly onBootEvent?: ((event: BootEvent) => void) | undefined
  /** Called once, when the thread has ended, for whatever reason. */
  readonly onExit: (reason: string) => void
}

/** One worker thread of the registry, from its start to its end. */
export class RegistryThread {
  /** Resolves when it listens. @throws StarlingError */
  readonly listening: Promise<void>
  readonly #worker: Worker
  readonly #exited: Promise<void>

  constructor(data: Omit<RegistryWorkerData, 'controlPort'>, hooks: RegistryThreadHooks) {
    const { port1, port2 } = new MessageChannel()
    const worker = new Worker(entry, {
      workerData: { ...data, controlPort: port2 } satisfies RegistryWorkerData,
      transferList: [port2],
      resourceLimits: { maxOldGenerationSizeMb: maxHeapMb, maxYoungGenerationSizeMb: 4 },
      name: 'starling-registry',
    })
    this.#worker = worker
    const endControl = serveControl(port1, hooks.control, data.stall, (count) =>
      hooks.metrics.count('starling_request_reports_dropped_total', {}, count),
    )
    const { promise, resolve, reject } = Promise.withResolvers<void>()
    const timer = setTimeout(() => {
      reject(new StarlingError('INTERNAL', `a registry worker did not start within ${startTimeoutMs} ms`))
      void worker.terminate()
    }, startTimeoutMs)
    let reason = 'it ended'
    worker.on('message', (message: FromWorker) => {
      if (message.type === 'log') hooks.log[message.level](message.fields, message.message)
      else if (message.type === 'metrics') {
        for (const change of message.changes) applyMetric(hooks.metrics, change)
      } else if (message.type === 'listening') resolve()
      else if (message.type === 'boot') hooks.onBootEvent?.(message.event)
      else {
        reason = message.message
        reject(new StarlingError(knownCode(message.code), message.message, { hint: message.hint }))
      }
    })
    worker.on('error', (error: Error) => {
      reason = error.message
    })
    this.listening = promise.finally(() => clearTimeout(timer))
    this.listening.catch(() => {})
    this.#exited = new Promise((done) => {
      worker.once('exit', (code) => {
        endControl()
        reject(new StarlingError('INTERNAL', `a registry worker ended while it started: ${reason}`))
        hooks.onExit(code === 0 ? reason : `${reason} (exit code ${code})`)
        done()
      })
    })
  }

  send(message: ToWorker): void {
    this.#worker.postMessage(message)
  }

  /** Returns the worker's heap and external memory in bytes, or undefined if it is not running. */
  async memory(): Promise<{ readonly heap: number; readonly external: number } | undefined> {
    try {
      const { used_heap_size: heap, external_memory: external } = await this.#worker.getHeapStatistics()
      return { heap, external }
    } catch {
      return undefined
    }
  }

  /** Requests a graceful stop, and terminates the worker if that times out. */
  async stop(graceMs: number): Promise<void> {
    this.send({ type: 'stop', graceMs })
    const timer = setTimeout(() => void this.#worker.terminate(), graceMs + extraStopMs)
    await this.#exited
    clearTimeout(timer)
  }
}

function applyMetric(metrics: Metrics, { kind, name, value, labels }: MetricChange): void {
  if (kind === 'count') metrics.count(name, labels, value)
  else metrics[kind](name, value, labels)
}

function knownCode(code: string | undefined): ErrorCode {
  return code !== undefined && code in errorCodes ? (code as ErrorCode) : 'INTERNAL'
}
