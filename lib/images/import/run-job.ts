import { addAbortListener } from 'node:events'
import { Worker } from 'node:worker_threads'
import type { ImportProgress } from '../../base/archive/import-archive.ts'
import { type ErrorCode, StarlingError } from '../../base/core/errors.ts'
import { workerEntry } from '../../base/system/program-files.ts'
import type { FetchJob } from './cluster/fetch.ts'
import type { FileOutcome, ImportJob } from './import-known.ts'

export type FromImportWorker =
  | { readonly type: 'progress'; readonly progress: ImportProgress }
  | { readonly type: 'done'; readonly outcome: FileOutcome | undefined }
  | { readonly type: 'failed'; readonly code: ErrorCode; readonly message: string }

type OnProgress = (progress: ImportProgress) => void

const entry = workerEntry('lib/images/import/worker')

const maxHeapMb = 128

/**
 * Runs one import in a new worker thread. Aborting `signal` terminates the thread, and the next import removes any
 * partial data.
 * @throws StarlingError if the import fails or is interrupted
 */
export function runJob(job: ImportJob, onProgress: OnProgress, signal: AbortSignal): Promise<FileOutcome>
export function runJob(job: FetchJob, onProgress: OnProgress, signal: AbortSignal): Promise<undefined>
export async function runJob(
  job: ImportJob | FetchJob,
  onProgress: OnProgress,
  signal: AbortSignal,
): Promise<FileOutcome | undefined> {
  signal.throwIfAborted()
  const worker = new Worker(entry, {
    workerData: job,
    resourceLimits: { maxOldGenerationSizeMb: maxHeapMb },
    name: 'starling-import',
  })
  using _ = addAbortListener(signal, () => void worker.terminate())
  try {
    return await new Promise<FileOutcome | undefined>((resolve, reject) => {
      worker.on('message', (message: FromImportWorker) => {
        if (message.type === 'progress') onProgress(message.progress)
        else if (message.type === 'done') resolve(message.outcome)
        else reject(new StarlingError(message.code, message.message))
      })
      worker.once('error', reject)
      worker.once('exit', () => reject(new StarlingError('INTERNAL', 'the import was interrupted')))
    })
  } finally {
    await worker.terminate()
  }
}
