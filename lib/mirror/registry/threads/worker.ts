import { parentPort, threadId, workerData } from 'node:worker_threads'
import type { BlobReader, BlobSource } from '../../../base/core/content-store.ts'
import { describeError, StarlingError } from '../../../base/core/errors.ts'
import type { RegistryControl } from '../../../base/core/lookup.ts'
import type { Clock, Logger, Metrics } from '../../../base/core/ports.ts'
import { systemClock } from '../../../base/system/clock.ts'
import { requestCollection } from '../../../base/system/memory/collection.ts'
import { followMemoryRelease } from '../../../base/system/memory/workers.ts'
import { every } from '../../../base/system/ticker.ts'
import { watchOthers } from '../../../base/system/watchdog/watchdog.ts'
import { RecentBytes } from '../transfer/recent-bytes.ts'
import { SharedFlow } from '../transfer/shared-flow.ts'
import { limitBursts } from './burst-limit.ts'
import { createControlClient } from './control-channel.ts'
import { DataPlane } from './data-plane.ts'
import { MessageBatch } from './message-batch.ts'
import type { FromWorker, MetricChange, RegistryWorkerData, ToWorker } from './messages.ts'

const inFlightIntervalMs = 1_000
/** Several for each connection that a worker accepts. */
const maxReportsPerTurn = 4096

/** The entry of a worker thread that serves the registry API; `host` starts and replaces it. */

function send(message: FromWorker): void {
  parentPort?.postMessage(message)
}

const report = limitBursts(maxReportsPerTurn, send, (count) =>
  createWorkerLog({}).warn({ count }, 'a worker dropped log lines and metrics in a burst'),
)

function createWorkerLog(base: object): Logger {
  const line =
    (level: 'debug' | 'info' | 'warn' | 'error') =>
    (fields: object, message: string): void =>
      report({ type: 'log', level, fields: { ...base, ...fields }, message })
  return {
    debug: line('debug'),
    info: line('info'),
    warn: line('warn'),
    error: line('error'),
    child: (fields) => createWorkerLog({ ...base, ...fields }),
  }
}

const changes = new MessageBatch<MetricChange>((items) => report({ type: 'metrics', changes: items }))

const metrics: Metrics = {
  count: (name, labels = {}, value = 1) => changes.push({ kind: 'count', name, value, labels }),
  observe: (name, value, labels = {}) => changes.push({ kind: 'observe', name, value, labels }),
  set: (name, value, labels = {}) => changes.push({ kind: 'set', name, value, labels }),
}

/** Loads only the kind of store that is used: the other one costs memory in every worker. */
async function createReader(source: BlobSource): Promise<BlobReader> {
  if (source.kind === 'containerd') {
    const { createContainerdReader } = await import('../../../adapters/stores/containerd/blob-reader.ts')
    return createContainerdReader(source)
  }
  const { createOciLayoutReader } = await import('../../../adapters/stores/oci-layout/blob-reader.ts')
  return createOciLayoutReader(source)
}

/** Periodically reports the running requests and their number. */
function followInFlight(plane: DataPlane, worker: string, control: RegistryControl): void {
  let reported = -1
  const notify = (): void => {
    const now = plane.requestsInFlight()
    if (now > 0 || reported > 0) control.answering(String(threadId), plane.runningRequests())
    if (now === reported) return
    reported = now
    metrics.set('starling_registry_requests_in_flight', now, { worker })
  }
  notify()
  every(inFlightIntervalMs, notify)
}

/** Shared rate limits need one clock across threads, which `performance.now` does not guarantee. */
const clock: Clock = { ...systemClock, monotonicMs: () => Number(process.hrtime.bigint() / 1000n) / 1000 }

async function main(data: RegistryWorkerData): Promise<void> {
  const { limits } = data
  const control = createControlClient(data.controlPort, {
    stall: data.stall,
    timeoutMs: limits.lookupTimeoutMs,
    claimTimeoutMs: limits.openBudgetMs,
    maxInFlight: limits.maxConnections,
  })
  const log = createWorkerLog({})
  const plane = new DataPlane({
    credentials: data.credentials,
    limits,
    mapsPath: data.mapsPath,
    flows: {
      uploads: new SharedFlow(data.uploads, data.index),
      downloads: new SharedFlow(data.downloads, data.index),
    },
    reader: await createReader(data.source),
    control,
    clock,
    log,
    metrics,
  })

  async function setSource(source: BlobSource): Promise<void> {
    try {
      plane.setReader(await createReader(source))
    } catch (error) {
      log.error({ error: describeError(error) }, 'the new content store cannot be read; the old one is kept')
    }
  }

  parentPort?.on('message', (message: ToWorker) => {
    if (message.type === 'credentials') plane.setCredentials(message.credentials)
    else if (message.type === 'boot')
      void plane.setBoot(message.listening, (event) => send({ type: 'boot', event }))
    else if (message.type === 'source') void setSource(message.source)
    else if (message.type === 'passing') plane.setPassing(new RecentBytes(message.passing, data.index))
    else if (message.type === 'collect-garbage') requestCollection()
    else if (message.type === 'inspect') plane.inspect(message.digest)
    else if (message.type === 'tune') plane.tune(message.tuning)
    else if (message.type === 'retire') plane.retire()
    else {
      void plane.stop(message.graceMs).then(() => {
        control.close()
        changes.flush()
        parentPort?.close()
      })
    }
  })
  followInFlight(plane, String(data.index), control)
  watchOthers()
  followMemoryRelease(() => plane.requestsInFlight() > 0)
  await plane.listen(data.listen, { reusePort: true })
  send({ type: 'listening' })
}

main(workerData as RegistryWorkerData).catch((error: unknown) => {
  const known = error instanceof StarlingError
  send({
    type: 'failed',
    code: known ? error.code : undefined,
    message: known ? error.message : describeError(error),
    hint: known ? error.hint : undefined,
  })
  parentPort?.close()
})
