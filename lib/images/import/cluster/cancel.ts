// The end of `kubectl exec` does not end its command, so the plugin cancels a running step through a file.

import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { StarlingError } from '../../../base/core/errors.ts'
import { importDir } from '../../copies/lock.ts'

const pollIntervalMs = 250

const fileOf = (dataDir: string) => join(importDir(dataDir), 'cancelled')

/** Never throws, because a full disk must not prevent the cleanup that follows. */
export async function cancelRun(dataDir: string, id: string): Promise<void> {
  await mkdir(importDir(dataDir), { recursive: true, mode: 0o700 })
    .then(() => writeFile(fileOf(dataDir), id, { mode: 0o600 }))
    .catch(() => {})
}

/** Runs `work` with a signal that `cancelRun` aborts. */
export async function unlessCancelled<T>(
  dataDir: string,
  id: string,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const controller = new AbortController()
  const poll = async () => {
    if ((await readFile(fileOf(dataDir), 'utf8').catch(() => undefined)) === id)
      controller.abort(new StarlingError('USAGE', 'the import was cancelled'))
  }
  await poll()
  using _ = setInterval(poll, pollIntervalMs)
  return await work(controller.signal)
}
