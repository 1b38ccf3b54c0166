import { parentPort, workerData } from 'node:worker_threads'
import type { ImportProgress } from '../../base/archive/import-archive.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { FetchJob } from './cluster/fetch.ts'
import type { ImportJob } from './import-known.ts'
import type { FromImportWorker } from './run-job.ts'

/** Entry point of the import worker. Hashing and decompression run here so that they cannot delay heartbeats. */

function send(message: FromImportWorker): void {
  parentPort?.postMessage(message)
}

try {
  const job = workerData as ImportJob | FetchJob
  const onProgress = (progress: ImportProgress) => send({ type: 'progress', progress })
  const outcome =
    'change' in job
      ? await (await import('./cluster/fetch.ts')).fetchBuild(job, onProgress)
      : await (await import('./import-known.ts')).importUnlessKnown(job, onProgress)
  send({ type: 'done', outcome })
} catch (error) {
  if (!(error instanceof StarlingError)) throw error
  send({ type: 'failed', code: error.code, message: error.format() })
}
